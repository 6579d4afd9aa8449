import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import type { UpgradeHandler } from "../../../src/api/index.ts";
import { ForwardTarget } from "../../../src/cli/foreground/forward-target.ts";
import { type ErrorCode, WeftError } from "../../../src/core/index.ts";
import { type AllOperations, fakeService, sampleContainer } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { channelTo, serverFor } from "../../services/exec/fake-target.ts";

const throwing = (code: ErrorCode) => (): never => {
  throw new WeftError(code, code);
};

/** Runs `work` with a ForwardTarget backed by a fake daemon. `printed` collects its output. */
function withTarget(
  name: string,
  operations: Partial<AllOperations>,
  work: (target: ForwardTarget, printed: readonly string[]) => Promise<void>,
): Promise<void> {
  return withServer(fakeService(operations).service, async ({ socketPath }) => {
    const printed: string[] = [];
    const print = async (line: string | Uint8Array) => void printed.push(String(line));
    const target = new ForwardTarget({ clientOptions: { socketPath }, print }, name);
    await work(target, printed).finally(() => target.close());
  });
}

/** Wraps an upgrade, adding a promise that resolves when its connection closes. */
function watched({ peer, take }: UpgradeHandler): UpgradeHandler & { readonly closed: Promise<unknown> } {
  const events = new EventTarget();
  return {
    peer,
    take: (connection) => take(connection.once("close", () => events.dispatchEvent(new Event("close")))),
    closed: once(events, "close"),
  };
}

test("port-forward reconnects only once when several connections fail together", async (t) => {
  const connect = await serverFor(t, (socket) => socket.resume().end("two"));
  const stopped = watched(channelTo({ connect: async () => throwing("TASK_NOT_RUNNING")() }, "task 1"));
  const channels = [stopped, channelTo({ connect }, "task 2")];
  const taskStream = async () => channels.shift() ?? assert.fail("unexpected third session");
  await withTarget("web", { taskStream }, async (target) => {
    await target.open();
    const replies = [80, 81].map(async (port) => text((await target.connect(port)).end()));
    assert.deepEqual(await Promise.all(replies), ["two", "two"]);
    await stopped.closed;
  });
});

test("port-forward does not switch to a container of the same name when a service disappears", async (t) => {
  const connect = await serverFor(t, (socket) => socket.resume().end());
  const steps = [
    () => channelTo({ connect: async () => throwing("TASK_NOT_RUNNING")() }, "task 1"),
    throwing("SERVICE_NOT_FOUND"),
    () => channelTo({ connect }, "task 2"),
  ];
  const taskStream = async () => (steps.shift() ?? assert.fail())();
  await withTarget("web", { taskStream }, async (target, printed) => {
    await target.open();
    await assert.rejects(target.connect(80), { code: "SERVICE_NOT_FOUND" });
    await text((await target.connect(80)).end());
    assert.deepEqual(printed, ["Now forwarding to task 2\n"]);
  });
});

test("port-forward reconnects to the daemon after 500 connection resets", async () => {
  const first = watched(channelTo({}, "task 1"));
  const channels = [first];
  const connect = async () => throwing("CONNECTION_FAILED")();
  const taskStream = async () => channels.shift() ?? channelTo({ connect }, "task 2");
  await withTarget("web", { taskStream }, async (target, printed) => {
    await target.open();
    for (let round = 0; round < 2; round++) {
      for (let count = 0; count < 500; count++) target.recordReset();
      await assert.rejects(target.connect(80), { code: "CONNECTION_FAILED" });
    }
    await first.closed;
    assert.deepEqual(printed, ["Now forwarding to task 2\n"]);
  });
});

test("resolves a container by name or by an ID prefix of at least four characters", async () => {
  const operations = {
    taskStream: throwing("NOT_IN_CLUSTER"),
    container: async () => ({ ...sampleContainer, Name: "db" }),
    containerStream: (name: string) => channelTo({}, name),
  };
  for (const name of ["db", "0a1b"])
    await withTarget(name, operations, async (target) => assert.equal(await target.open(), "db"));
  await withTarget("0a1", operations, (target) => assert.rejects(target.open(), /no such container: 0a1/));
});

test("close() closes the connection to the daemon", async () => {
  const channel = watched(channelTo({}));
  await withTarget("web", { taskStream: async () => channel }, async (target) => {
    await target.open();
    target.close();
    await channel.closed;
  });
});
