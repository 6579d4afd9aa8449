import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { type LogRequest, logsQuestion, longestLine } from "../../../src/services/protocol.ts";
import { AgentScene, ids, taskRecord } from "./agent-scene.ts";

/** Returns a fixture whose running task has logged `lines`, and a function to request its logs. */
async function withOutput(lines: readonly string[]) {
  const scene = await AgentScene.create();
  const task = taskRecord({ status: { state: "running" } });
  await scene.putTask(task);
  scene.addContainer(task.id).lines = lines;
  scene.agent.start();
  const texts: string[] = [];
  const reader = new AbortController();
  const read = async (request: LogRequest) => {
    const asking = { nodes: [ids.node], silenceMs: Number.POSITIVE_INFINITY, signal: reader.signal };
    for await (const { items, isLast } of scene.questions.ask(logsQuestion, request, asking))
      texts.push(...items.map(({ Text }) => Text), ...(isLast ? ["(end)"] : []));
  };
  const ask = async (fields: Partial<LogRequest> = {}) => {
    void read({ service: ids.service, follow: false, ...fields });
    await scene.after(0);
  };
  return { scene, task, ask, texts, reader };
}

test("sends each log line once, splits long lines and ends the response", async () => {
  const { scene, task, ask, texts } = await withOutput(["one", "", "x".repeat(longestLine + 1)]);
  await ask();
  await scene.putTask(task);
  await scene.after(1000);
  assert.deepEqual(texts, ["one", "", "x".repeat(longestLine), "x", "(end)"]);
});

test("does not send logs from other services", async () => {
  const { ask, texts } = await withOutput(["secret"]);
  await ask({ service: newId(systemRandom) });
  assert.deepEqual(texts, ["(end)"]);
});

test("follow mode picks up logs from new tasks until the client disconnects", async () => {
  const { scene, ask, texts, reader } = await withOutput(["early"]);
  await ask({ follow: true });
  scene.onStart = async (container) => {
    await scene.clock.sleep(1000);
    container.lines = ["late"];
  };
  await scene.putTask(taskRecord());
  await scene.after(2000);
  reader.abort();
  await scene.putTask(taskRecord());
  await scene.after(2000);
  assert.deepEqual(texts, ["early", "late"]);
});

test("tells the client why logs are missing", async () => {
  const { scene, ask, texts } = await withOutput(["one"]);
  await scene.after(0);
  scene.faults.find = new Error("Docker does not answer");
  await ask();
  assert.deepEqual(texts, ["weft: output is missing: Docker does not answer", "(end)"]);
});
