import assert from "node:assert/strict";
import { test } from "node:test";
import { GCProfiler } from "node:v8";
import { countStreamBytes } from "../../../src/cluster/rpc/buffer-garbage.ts";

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
