import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { Services } from "../../../src/services/index.ts";
import { isImageRetained } from "../../../src/services/routes.ts";
import { ServiceScene } from "../../cluster/node/service-scene.ts";
import { AgentScene, taskRecord } from "./agent-scene.ts";

const minute = 60_000;
const names = ["docker.io/library/app:1"];
const task = taskRecord({}, { Container: { Command: { Image: "app:1" } } });

/** Starts an agent whose executor has one unused image. Removing it takes a minute. */
async function withUnusedImage(): Promise<AgentScene> {
  const scene = await AgentScene.create();
  const remove = async () => {
    await scene.clock.sleep(minute);
    scene.unusedImages = [];
  };
  scene.unusedImages = [{ id: "app", names, remove }];
  scene.agent.start();
  return scene;
}

test("removes an image an hour after a service last needed it", async () => {
  const scene = await withUnusedImage();
  for (const [isRetained, minutes, remaining] of [
    [false, 50, 1],
    [true, 120, 1],
    [false, 55, 1],
    [false, 15, 0],
  ] as const) {
    scene.retainsImages = isRetained;
    await scene.after(minutes * minute);
    assert.equal(scene.unusedImages.length, remaining);
  }
});

test("keeps images while no manager is reachable", async () => {
  const scene = await withUnusedImage();
  scene.faults.manager = new WeftError("MANAGER_UNREACHABLE", "timeout");
  await scene.after(120 * minute);
  assert.deepEqual([scene.unusedImages.length, scene.jobs.failing()], [1, []]);
});

test("keeps the image of a task that has not started yet", async () => {
  const scene = await withUnusedImage();
  scene.onStart = () => new Promise(() => {});
  await scene.putTask(task);
  await scene.after(120 * minute);
  assert.equal(scene.unusedImages.length, 1);
});

test("delays a new task's pull until an in-progress image removal finishes", async () => {
  const scene = await withUnusedImage();
  const imagesAtPull: number[] = [];
  scene.onPull = async () => void imagesAtPull.push(scene.unusedImages.length);
  await scene.after(60.5 * minute);
  await scene.putTask(task);
  await scene.after(minute);
  assert.deepEqual(imagesAtPull, [0]);
});

test("keeps removing images after one removal fails", async () => {
  const scene = await withUnusedImage();
  scene.unusedImages = [{ id: "stuck", names: [], remove: () => assert.fail("busy") }, ...scene.unusedImages];
  await scene.after(70 * minute);
  assert.deepEqual(scene.unusedImages, []);
});

test("managers retain the current and previous image of a service without tasks", async () => {
  const scene = await ServiceScene.create(2);
  const { cluster } = scene;
  const services = Services.of(scene.manager);
  const specOf = (tag: number) =>
    ServiceSpec.parse({ Name: "web", Replicas: 0, Container: { Command: { Image: `app:${tag}` } } });
  const retainedTags = async () => {
    const tags: number[] = [];
    for (const tag of [1, 2, 3]) {
      const response = scene
        .host(2)
        .node.managers.call(isImageRetained, { Name: `docker.io/library/app:${tag}` });
      if ((await cluster.during(response)).Retained) tags.push(tag);
    }
    return tags;
  };
  await cluster.during(services.create(specOf(1)));
  for (const tag of [2, 3]) {
    await cluster.during(services.update("web", specOf(tag), services.find("web").version));
    await scene.pass(2);
  }
  assert.deepEqual(await retainedTags(), [2, 3]);
  await cluster.during(services.remove("web"));
  assert.deepEqual(await retainedTags(), []);
});
