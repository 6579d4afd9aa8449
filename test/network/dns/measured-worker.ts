/** A DNS worker that can also report its memory usage after garbage collection. */

import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { BroadcastChannel } from "node:worker_threads";
import "../../../src/network/dns/dns-worker.ts";
import { memoryChannel, type WorkerMemory } from "./worker-memory.ts";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void; // defined by --expose-gc
const channel = new BroadcastChannel(memoryChannel);
channel.unref();
channel.onmessage = async ({ data }) => {
  if (data !== "measure") return;
  for (let times = 0; times < 3; times++) {
    collectGarbage();
    await setImmediate(); // buffers are freed on a later tick
  }
  const { heapUsed, external } = process.memoryUsage(); // per thread
  const memory: WorkerMemory = { heapUsed, external };
  channel.postMessage(memory);
};
