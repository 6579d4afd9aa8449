import { createRequire } from "node:module";
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";

/**
 * Loads koffi, and delays process exit while a worker thread is loading it (about 50 ms). Otherwise, exiting
 * would terminate the thread inside an uninterruptible native call and abort the process with a core dump.
 * Always import koffi through this file.
 */

/** Environment data key for the state shared between threads. */
const key = "weft: threads that load koffi";
/** Indices into the shared state: the number of threads loading koffi, and a process-exiting flag. */
const loading = 0;
const ending = 1;
/** Bounds the wait on exit, because a thread terminated while loading koffi never reports completion. */
const loadTimeoutMs = 2000;

const shared = sharedNumbers();
let isCounted = false;
if (!isMainThread && shared !== undefined) begin(shared);

/** Uses `require` because an `import` would load koffi before the code above runs. */
export const koffi: typeof import("koffi") = createRequire(import.meta.url)("koffi");

/** Signals that this thread has finished loading koffi. */
export function koffiIsLoaded(): void {
  if (shared !== undefined) end(shared);
}

/** Returns the shared state, or undefined in a worker if the main thread hasn't imported this file. */
function sharedNumbers(): Int32Array | undefined {
  const known = getEnvironmentData(key);
  if (known instanceof Int32Array) return known;
  if (!isMainThread) return undefined;
  const made = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
  setEnvironmentData(key, made);
  process.once("exit", () => waitForThreads(made));
  return made;
}

function begin(numbers: Int32Array): void {
  isCounted = true;
  Atomics.add(numbers, loading, 1);
  process.once("exit", () => end(numbers)); // in case koffi fails to load
  if (Atomics.load(numbers, ending) === 0) return;
  // The process is already exiting, so wait to be terminated instead of loading koffi.
  end(numbers);
  Atomics.wait(numbers, ending, 1, loadTimeoutMs);
}

function end(numbers: Int32Array): void {
  if (!isCounted) return;
  isCounted = false;
  Atomics.sub(numbers, loading, 1);
  Atomics.notify(numbers, loading);
}

function waitForThreads(numbers: Int32Array): void {
  Atomics.store(numbers, ending, 1);
  const deadline = performance.now() + loadTimeoutMs;
  for (let threads = Atomics.load(numbers, loading); threads > 0; threads = Atomics.load(numbers, loading)) {
    const left = deadline - performance.now();
    if (left <= 0 || Atomics.wait(numbers, loading, threads, left) === "timed-out") return;
  }
}
