import assert from "node:assert/strict";
import { test } from "node:test";
import { Services } from "../../../src/services/index.ts";
import { ServiceScene } from "./service-scene.ts";

test("nodes stay in the routing mesh until a removed service's last task exits", async (t) => {
  const scene = await ServiceScene.create();
  await scene.serve("web", {
    Ports: [{ Published: 8080, Target: 80 }],
    Constraints: ["node.hostname==host3"],
  });
  await scene.pass(35); // in-memory tasks never listen, so they become ready only after the timeout
  const { containers } = scene.host(3);
  const [{ task } = assert.fail()] = containers.running();
  const inMesh = () =>
    scene.cluster.hosts.map(
      ({ controller }) => controller.network("front").info().meshAddresses !== undefined,
    );

  const slowExit = t.mock.method(containers, "exit", () => {});
  await scene.cluster.during(Services.of(scene.manager).remove("web"));
  await scene.pass(5);
  assert.deepEqual(inMesh(), [true, true, true]);
  assert.deepEqual(scene.host(2).controller.services(), []);

  slowExit.mock.restore();
  containers.exit(task, 0);
  await scene.pass(5);
  assert.deepEqual(inMesh(), [false, false, false]);
});
