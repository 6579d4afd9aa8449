import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { longestLine } from "../../../src/services/protocol.ts";
import { type LogRequest, logRequestTable } from "../../../src/services/records.ts";
import { AgentScene, ids, taskRecord } from "./agent-scene.ts";

/** Returns a scene with a running task that has written `lines`, and a function that asks for them. */
async function withOutput(lines: readonly string[]) {
  const scene = await AgentScene.create();
  const task = taskRecord({ state: "running" });
  await scene.putTask(task);
  scene.addContainer(task.id).lines = lines;
  scene.agent.start();
  const id = newId(systemRandom);
  const ask = async (fields: Partial<LogRequest> | null = {}) => {
    await scene.put(
      logRequestTable,
      id,
      fields && { id, service: ids.service, manager: ids.manager, follow: false, ...fields },
    );
    await scene.after(0);
  };
  const texts = () => scene.batches.flatMap(({ Lines }) => Lines.map(({ Text }) => Text));
  return { scene, task, ask, texts };
}

test("a node sends each line once, cuts long lines, and says which batch is the last", async () => {
  const { scene, task, ask, texts } = await withOutput(["one", "", "x".repeat(longestLine + 1)]);
  await ask();
  await scene.putTask(task);
  await scene.after(1000);
  assert.deepEqual(texts(), ["one", "", "x".repeat(longestLine), "x"]);
  assert.deepEqual(scene.batches.map(({ Last }) => Last).indexOf(true), scene.batches.length - 1);
});

test("much output comes in batches that a manager takes", async () => {
  const lines = Array.from({ length: 3000 }, (_, i) => String(i).repeat(20));
  const { scene, ask, texts } = await withOutput(lines);
  await ask();
  assert.deepEqual(texts(), lines);
  assert.ok(scene.batches.every((batch) => JSON.stringify(batch).length < 36_000));
});

test("a node sends nothing of other services", async () => {
  const { scene, ask } = await withOutput(["secret"]);
  await ask({ service: newId(systemRandom) });
  assert.deepEqual(scene.batches, []);
});

test("a node waits for a reader that is behind, but not for one that has gone", async () => {
  for (const [isGone, expected] of [
    [false, ["one"]],
    [true, []],
  ] as const) {
    const { scene, ask, texts } = await withOutput(["one"]);
    scene.isReaderBehind = true;
    await ask();
    if (isGone) await ask(null);
    scene.isReaderBehind = false;
    await scene.after(1000);
    assert.deepEqual(texts(), expected);
  }
});

test("a reader that follows gets a new task's output once the task has a container", async () => {
  const { scene, ask, texts } = await withOutput([]);
  await ask({ follow: true });
  scene.onStart = async (container) => {
    await scene.clock.sleep(1000);
    container.lines = ["late"];
  };
  await scene.putTask(taskRecord());
  await scene.after(2000);
  assert.deepEqual(texts(), ["late"]);
});

test("the reader learns why output is missing", async () => {
  const { scene, ask, texts } = await withOutput(["one"]);
  await scene.after(0);
  scene.faults.find = new Error("Docker does not answer");
  await ask();
  assert.deepEqual(texts(), ["weft: output is missing: Docker does not answer"]);
});
