import { createRequire } from "node:module";
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";
import { hostArchitecture, WeftError } from "../../core/index.ts";

/**
 * Loads koffi, and delays process exit while a worker thread is loading it (about 50 ms). Otherwise, exiting
 * would terminate the thread inside an uninterruptible native call and abort the process with a core dump.
 * Always import koffi through this file.
 */

/** Environment data key for the state shared between threads. */
const key = "weft: threads that load koffi";
/** Indices into the shared state: the number of threads loading koffi, and a process-exiting flag. */
const loading = 0;
const exiting = 1;
/** Max time to delay exit. A thread that is killed while loading koffi never reports completion. */
const loadTimeoutMs = 2000;

// npm installs weft on any CPU, but the system call numbers and struct layouts are only right for these two.
if (hostArchitecture !== "amd64" && hostArchitecture !== "arm64")
  throw new WeftError(
    "FEATURE_MISSING",
    `weft hosts must be amd64 or arm64, but this Node.js is built for ${hostArchitecture}. On this system, weft can only manage remote hosts`,
  );

const shared = sharedState();
let isCounted = false;
if (!isMainThread && shared !== undefined) begin(shared);

/** Uses `require` because an `import` would load koffi before the code above runs. */
export const koffi: typeof import("koffi") = createRequire(import.meta.url)("koffi");

/** Signals that this thread has finished loading koffi. */
export function markKoffiLoaded(): void {
  if (shared !== undefined) end(shared);
}

/** Returns the shared state, or undefined in a worker if the main thread hasn't imported this file. */
function sharedState(): Int32Array | undefined {
  const existing = getEnvironmentData(key);
  if (existing instanceof Int32Array) return existing;
  if (!isMainThread) return undefined;
  const created = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
  setEnvironmentData(key, created);
  process.once("exit", () => waitForThreads(created));
  return created;
}

function begin(state: Int32Array): void {
  isCounted = true;
  Atomics.add(state, loading, 1);
  process.once("exit", () => end(state)); // in case koffi fails to load
  if (Atomics.load(state, exiting) === 0) return;
  // The process is already exiting, so wait to be terminated instead of loading koffi.
  end(state);
  Atomics.wait(state, exiting, 1, loadTimeoutMs);
}

function end(state: Int32Array): void {
  if (!isCounted) return;
  isCounted = false;
  Atomics.sub(state, loading, 1);
  Atomics.notify(state, loading);
}

function waitForThreads(state: Int32Array): void {
  Atomics.store(state, exiting, 1);
  const deadline = performance.now() + loadTimeoutMs;
  for (let threads = Atomics.load(state, loading); threads > 0; threads = Atomics.load(state, loading)) {
    const left = deadline - performance.now();
    if (left <= 0 || Atomics.wait(state, loading, threads, left) === "timed-out") return;
  }
}
