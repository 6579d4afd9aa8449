import { createRequire } from "node:module";
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";

/**
 * Loads koffi, and keeps the process from exiting while a worker thread loads it, which takes about 50 ms. Without
 * this, an exit would stop the thread inside a native call that koffi cannot interrupt, and the process would abort
 * with a core dump. Import koffi from this file only.
 */

/** The key under which all threads find the two shared numbers. */
const key = "weft: threads that load koffi";
/** Positions of the shared numbers: how many threads are loading koffi, and whether the process is exiting (1). */
const loading = 0;
const ending = 1;
/**
 * Maximum time that the exit waits for the threads, ms. A thread that was terminated while it loaded koffi never
 * reports its end.
 */
const loadTimeoutMs = 2000;

const shared = sharedNumbers();
let isCounted = false;
if (!isMainThread && shared !== undefined) begin(shared);

/** Loaded by `require`: an `import` would load koffi before the code of this file runs. */
export const koffi: typeof import("koffi") = createRequire(import.meta.url)("koffi");

/** Reports that this thread has loaded koffi. */
export function koffiIsLoaded(): void {
  if (shared !== undefined) end(shared);
}

/** Returns undefined in a worker if the main thread has not imported this file. */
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
  process.once("exit", () => end(numbers)); // if koffi could not be loaded
  if (Atomics.load(numbers, ending) === 0) return;
  // The process is already exiting. This thread does not load koffi, but waits to be stopped.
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
