import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { test } from "node:test";
import { maxWriteBytes } from "../../../src/cluster/rpc/bounded-writer.ts";
import { RpcConnection, type RpcHandler } from "../../../src/cluster/rpc/connection.ts";
import { windowBytes } from "../../../src/cluster/rpc/stream.ts";
import { WeftError } from "../../../src/core/index.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { MemorySocket } from "../simulation/memory-socket.ts";

const never = new AbortController().signal;

/** Connects a node to a manager. Both echo calls, and accept streams into `accepted`. */
function connect() {
  const time = new ClusterTime();
  const life = new DaemonLife(time);
  const [socket, other] = MemorySocket.pair(life, life);
  const accepted: Duplex[] = [];
  const handle: RpcHandler = async ({ name, body }) => {
    if (name === "stream") return { kind: "stream", serve: (stream) => void accepted.push(stream) };
    if (name === "fail") throw new WeftError("NO_QUORUM", "no quorum");
    if (name === "slow") await life.clock.sleep(50);
    return { kind: "result", value: body };
  };
  const node = new RpcConnection(socket, "node", handle);
  const manager = new RpcConnection(other, "manager", handle);
  const during = async <T>(work: Promise<T>) => {
    await Promise.allSettled([work, time.run(100)]);
    return work;
  };
  const open = async () =>
    [await during(node.open({ name: "stream" }, never)), accepted.at(-1) ?? assert.fail()] as const;
  return { time, socket, node, manager, accepted, during, open };
}

function frame(type: number, id: number, payload: Buffer, length = payload.length): Buffer {
  const header = Buffer.alloc(9, type);
  header.writeUInt32BE(id, 1);
  header.writeUInt32BE(length, 5);
  return Buffer.concat([header, payload]);
}

test("matches replies to concurrent calls in both directions", async () => {
  const { node, manager, during } = connect();
  const calls = [node, manager].flatMap((end, at) =>
    ["slow", "fast"].map((name) => end.call({ name, body: `${name}${at}` }, never)),
  );
  assert.deepEqual(await during(Promise.all(calls)), ["slow0", "fast0", "slow1", "fast1"]);
  await assert.rejects(during(node.call({ name: "fail" }, never)), { code: "NO_QUORUM" });
});

test("abandoning a request closes its stream but not the connection", async () => {
  const { node, accepted, during } = connect();
  const timeout = new AbortController();
  const opening = node.open({ name: "stream" }, timeout.signal);
  timeout.abort();
  await assert.rejects(during(opening));
  assert.deepEqual([accepted[0]?.destroyed, node.closed.aborted], [true, false]);
});

test("an unread stream buffers one window and does not block calls", async () => {
  const { node, during, open } = connect();
  const [writer, reader] = await open();
  const data = Buffer.alloc(3 * windowBytes + 1, "pattern");
  writer.end(data);
  assert.equal(await during(node.call({ name: "fast", body: 1 }, never)), 1);
  assert.equal(reader.readableLength, windowBytes);
  assert.ok(data.equals(await during(buffer(reader))));
});

test("after a disconnect, a finished stream is readable and a truncated one fails", async () => {
  const { time, node, open } = connect();
  const [finished, truncated] = [await open(), await open()];
  finished[0].end("all");
  truncated[0].write("part");
  await time.run(10);
  node.destroy();
  await time.run(10);
  assert.equal(await text(finished[1]), "all");
  await assert.rejects(text(truncated[1]), { code: "RESPONSE_LOST" });
});

test("draining waits for open streams", async () => {
  const { time, node, manager, open } = connect();
  const [stream] = await open();
  node.drain();
  await time.run(10);
  assert.equal(manager.closed.aborted, false);
  stream.destroy();
  await time.run(10);
  assert.equal(manager.closed.aborted, true);
});

test("draining delivers the frames that are still queued", async () => {
  const { time, node, open } = connect();
  const [writer, reader] = await open();
  reader.end();
  await time.run(10);
  const data = Buffer.alloc(windowBytes / 2, "pattern");
  writer.resume().end(data);
  node.drain();
  await time.run(10);
  assert.ok(data.equals(await buffer(reader)));
  assert.equal(node.closed.aborted, true);
});

test("writes a large frame to the socket in small pieces", async (t) => {
  const { socket, node, during } = connect();
  const write = t.mock.method(socket, "_write");
  const body = "x".repeat(10 * maxWriteBytes);
  assert.equal(await during(node.call({ name: "fast", body }, never)), body);
  assert.equal(Math.max(...write.mock.calls.map(({ arguments: [chunk] }) => chunk.length)), maxWriteBytes);
});

test("refusing a connection fails the peer's calls with the reason", async () => {
  const { node, manager, during } = connect();
  const call = node.call({ name: "slow" }, never);
  manager.refuse(new WeftError("NODE_REMOVED", "removed"));
  await assert.rejects(during(call), { code: "NODE_REMOVED" });
});

test("parses frames that arrive one byte at a time", async () => {
  const { time, socket, accepted } = connect();
  for (const byte of frame(0, 1, Buffer.from('{"name":"stream"}'))) socket.write(Buffer.of(byte));
  await time.run(10);
  assert.equal(accepted.length, 1);
});

const halfWindow = frame(4, 1, Buffer.alloc(windowBytes / 2));
for (const [what, frames] of [
  ["an unknown frame type", [frame(99, 1, Buffer.of())]],
  ["an oversized frame", [frame(0, 3, Buffer.of(), 3_000_000)]],
  ["invalid JSON", [frame(0, 3, Buffer.from("{"))]],
  ["an invalid request", [frame(0, 3, Buffer.from('{"name":7}'))]],
  ["a truncated credit", [frame(5, 1, Buffer.of(1))]],
  ["more data than the window allows", [halfWindow, halfWindow, halfWindow]],
] as const)
  test(`disconnects a peer that sends ${what}`, async () => {
    const { time, socket, manager, open } = connect();
    await open();
    socket.write(Buffer.concat(frames));
    await time.run(10);
    assert.equal(manager.closed.aborted, true);
  });
