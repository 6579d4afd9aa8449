import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { endOfBacklog } from "../../../src/services/model/merge-logs.ts";
import { type LogRequest, logsRpc, maxLineLength } from "../../../src/services/model/protocol.ts";
import { AgentFixture, ids, taskRecord } from "./agent-fixture.ts";

/** Returns a fixture whose running task has logged `lines`, and a function to request its logs. */
async function withOutput(lines: readonly string[]) {
  const fixture = await AgentFixture.create();
  const task = taskRecord({ status: { state: "running" } });
  await fixture.putTask(task);
  fixture.addContainer(task.id).lines = lines;
  fixture.agent.start();
  const texts: string[] = [];
  const reader = new AbortController();
  const read = async (request: LogRequest) => {
    const options = { nodes: [ids.node], idleMs: Number.POSITIVE_INFINITY, signal: reader.signal };
    for await (const { items, isLast } of fixture.nodeRpc.stream(logsRpc, request, options))
      texts.push(
        ...items.flatMap((item) => (item !== endOfBacklog && "Text" in item ? item.Text : [])),
        ...(isLast ? ["(end)"] : []),
      );
  };
  const ask = async (fields: Partial<LogRequest> = {}) => {
    void read({ services: [ids.service], follow: false, ...fields });
    await fixture.after(0);
  };
  return { fixture, task, ask, texts, reader };
}

test("splits log lines that exceed the maximum length", async () => {
  const { fixture, task, ask, texts } = await withOutput(["one", "", "x".repeat(maxLineLength + 1)]);
  await ask();
  await fixture.putTask(task);
  await fixture.after(1000);
  assert.deepEqual(texts, ["one", "", "x".repeat(maxLineLength), "x", "(end)"]);
});

test("sends a line of the maximum length even if JSON has to escape all of it", async () => {
  const line = "\x01".repeat(maxLineLength);
  const { fixture, ask, texts } = await withOutput([line]);
  await ask();
  await fixture.after(1000);
  assert.deepEqual(texts, [line, "(end)"]);
});

test("does not send logs from other services", async () => {
  const { ask, texts } = await withOutput(["secret"]);
  await ask({ services: [newId(systemRandom)] });
  assert.deepEqual(texts, ["(end)"]);
});

test("follow mode picks up logs from new tasks until the client disconnects", async () => {
  const { fixture, ask, texts, reader } = await withOutput(["early"]);
  await ask({ follow: true });
  fixture.onStart = async (container) => {
    await fixture.clock.sleep(1000);
    container.lines = ["late"];
  };
  await fixture.putTask(taskRecord());
  await fixture.after(2000);
  reader.abort();
  await fixture.putTask(taskRecord());
  await fixture.after(2000);
  assert.deepEqual(texts, ["early", "late"]);
});

test("follow mode resumes after every line without losing or repeating any", async () => {
  const { fixture, task } = await withOutput([]);
  const long = "x".repeat(maxLineLength);
  const container = fixture.containers.get(task.id) ?? assert.fail();
  container.lines = ["old", "old", "same", "same", `${long}y`, "z"];
  const texts: string[] = [];
  let request: LogRequest = { services: [ids.service], follow: true, tail: 4 };
  const readOneLine = async () => {
    for await (const { items } of fixture.nodeRpc.stream(logsRpc, request, {
      nodes: [ids.node],
      idleMs: 500,
    }))
      for (const line of items) {
        request = logsRpc.resume?.(request, line) ?? assert.fail();
        assert.equal(request.tail, undefined); // even before the first line
        if (line === endOfBacklog || !("Text" in line)) continue;
        texts.push(line.Text);
        return;
      }
  };
  for (let i = 0; i < 7; i++) {
    await Promise.all([readOneLine(), fixture.after(1000)]);
    if (i === 0) container.lines = [...container.lines, "written while disconnected"];
  }
  assert.deepEqual(texts, ["same", "same", long, "y", "z", "written while disconnected"]);
});

test("tells the client why logs are missing", async () => {
  const { fixture, ask, texts } = await withOutput(["one"]);
  await fixture.after(0);
  fixture.faults.find = new Error("Docker does not respond");
  await ask();
  assert.deepEqual(texts, ["weft: cannot read logs: Docker does not respond", "(end)"]);
});
