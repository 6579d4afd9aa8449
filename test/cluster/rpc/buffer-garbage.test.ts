import assert from "node:assert/strict";
import { finished } from "node:stream/promises";
import { test } from "node:test";
import { GCProfiler } from "node:v8";
import { countStreamBytes } from "../../../src/cluster/rpc/buffer-garbage.ts";
import { loopbackPair } from "../../../src/cluster/rpc/stream.ts";

test("scavenges once every few megabytes, without a full collection", () => {
  const profiler = new GCProfiler();
  countStreamBytes(8 * 1024 * 1024); // the first call creates a context, which may collect on its own
  profiler.start();
  for (let megabytes = 0; megabytes < 17; megabytes++) countStreamBytes(1024 * 1024);
  assert.deepEqual(
    profiler.stop().statistics.map(({ gcType }) => gcType),
    ["Scavenge", "Scavenge"],
  );
});

test("the two ends of a stream within one daemon don't scavenge back to back", async () => {
  const [near, far] = loopbackPair();
  far.resume();
  const [profiler, megabyte] = [new GCProfiler(), Buffer.alloc(1024 * 1024)];
  countStreamBytes(8 * 1024 * 1024);
  profiler.start();
  for (let count = 0; count < 5; count++) await new Promise((resolve) => near.write(megabyte, resolve));
  near.end();
  await finished(far, { writable: false });
  assert.equal(profiler.stop().statistics.filter(({ gcType }) => gcType === "Scavenge").length, 1);
});
