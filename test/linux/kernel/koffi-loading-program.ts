/** Calls process.exit() while a worker is loading koffi. If the worker finishes, it writes a file. */
import { writeFileSync } from "node:fs";
import { getEnvironmentData, isMainThread, Worker } from "node:worker_threads";
import { markKoffiLoaded } from "../../../src/linux/kernel/koffi-loading.ts";

if (isMainThread) {
  const counters = getEnvironmentData("weft: threads that load koffi");
  if (!(counters instanceof Int32Array)) throw new TypeError("threads are not counted");
  new Worker(new URL(import.meta.url), { argv: process.argv.slice(2), execArgv: [] });
  // Busy-wait until the worker starts loading, without yielding to the event loop.
  while (Atomics.load(counters, 0) === 0);
  process.exit(3);
} else {
  // Long enough for the main thread to reach process.exit().
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  writeFileSync(process.argv[2] ?? "", "loaded");
  markKoffiLoaded();
}
