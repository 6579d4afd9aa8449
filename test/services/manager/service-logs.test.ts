import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { Id } from "../../../src/core/index.ts";
import { ServiceLogs } from "../../../src/services/manager/service-logs.ts";
import type { TaskRecord } from "../../../src/services/records.ts";
import { worldOf } from "./service-world.ts";

test("a node can send log lines only for its own tasks, and only for the service that is read", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 2 });
  await world.services.create(ServiceSpec.parse({ Name: "other", Sandbox: { Command: { Args: ["true"] } } }));
  await world.run(1000);
  const service = world.services.find("web").id;
  const [first = assert.fail(), second = assert.fail()] = world.running.filter(
    (task) => task.service === service,
  );
  const foreign = world.running.find((task) => task.service !== service) ?? assert.fail();
  const request = world.parts.newId();
  const manager = world.nodes[0]?.id ?? assert.fail();
  const clock = { ...world.parts.clock, sleep: () => nextTurn() };
  const logs = new ServiceLogs(world.store, { ...world.parts, clock, newId: () => request });
  const send = (node: Id | undefined, { id }: TaskRecord, Text: string) =>
    logs.take(node ?? assert.fail(), {
      Request: request,
      Task: id,
      Lines: [{ Time: "2026-01-01T00:00:00.000Z", Stream: "stdout", Text }],
      Last: true,
    });

  const lines: string[] = [];
  const reading = (async () => {
    for await (const { Task, Text } of logs.read(
      { service, manager, follow: false },
      new AbortController().signal,
    ))
      lines.push(`${Task}: ${Text}`);
  })();
  await send(second.node, first, "forged");
  await send(foreign.node, foreign, "of another service");
  await send(first.node, first, "one");
  await send(second.node, second, "two");
  await reading;
  assert.deepEqual(lines, [`${first.name}: one`, `${second.name}: two`]);
});
