import assert from "node:assert/strict";
import { once } from "node:events";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { boundedWriter, maxWriteBytes } from "../../../src/cluster/rpc/bounded-writer.ts";

/** Returns a writer to a socket whose writes complete only when the test says so. */
function stalledSocket() {
  const writes: { readonly bytes: Buffer; readonly done: (error?: Error) => void }[] = [];
  const socket = new Duplex({
    writev: (chunks, done) => writes.push({ bytes: Buffer.concat(chunks.map(({ chunk }) => chunk)), done }),
  });
  return { socket, writes, writer: boundedWriter(socket) };
}

test("writes in order, one bounded write at a time, and ends the socket after the last", async () => {
  const { socket, writes, writer } = stalledSocket();
  const chunks = [2 * maxWriteBytes + 5, 9, 0, 9, maxWriteBytes].map((size, at) => Buffer.alloc(size, at));
  for (const chunk of chunks) writer.write(chunk);
  writer.end();
  for (const { bytes, done } of writes) {
    assert.deepEqual([socket.writableLength, socket.writableEnded], [bytes.length, false]);
    done();
    await setImmediate();
  }
  assert.deepEqual(
    writes.map(({ bytes }) => bytes.length),
    [maxWriteBytes, maxWriteBytes, 5, maxWriteBytes, 18],
  );
  assert.ok(Buffer.concat(writes.map(({ bytes }) => bytes)).equals(Buffer.concat(chunks)));
  assert.deepEqual([socket.writableFinished, writer.writableFinished], [true, true]);
});

test("fails the queued data when the socket closes", async () => {
  const { socket, writes, writer } = stalledSocket();
  writer.end(Buffer.alloc(3 * maxWriteBytes));
  socket.destroy();
  writes[0]?.done();
  await assert.rejects(once(writer, "finish"), { code: "ERR_STREAM_DESTROYED" });
  assert.equal(writes.length, 1);
});
