import { readFileSync, writeSync } from "node:fs";
import { WorkerThread } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { DescriptorLedger, newLedgerMemory } from "./descriptor-ledger.ts";
import type { PortProxy } from "./port-proxies.ts";
import { type ProxyLimits, proxyLimits } from "./proxy-context.ts";
import type { ProxyEngine } from "./proxy-engine.ts";

export type ProxyThread = WorkerThread<Pick<ProxyEngine, "serve" | "stop" | "stats" | "close">>;

/** The `workerData` passed to the proxy thread. */
export interface ProxyWorkerStart {
  /** Path of the network namespace from which the proxies connect to targets. */
  readonly netnsPath: string;
  /** The proxies to serve from the start. */
  readonly proxies: readonly PortProxy[];
  readonly limits: ProxyLimits;
  /** An eventfd(2) used to wake the worker after posting a message or setting {@link exiting}. */
  readonly wakeFd: number;
  /** A shared flag, set to 1 to make the thread exit immediately because the process is exiting. */
  readonly exiting: Int32Array;
  /** Memory for the {@link DescriptorLedger}. */
  readonly ledger: SharedArrayBuffer;
}

const workerProgram = new URL("./proxy-worker.ts", import.meta.url);

/** The value 1 as a uint64, for incrementing an eventfd(2). */
const one64 = Buffer.from(BigUint64Array.of(1n).buffer);

/**
 * Starts a thread that runs a {@link ProxyEngine}. It fails to start if it cannot enter the namespace at
 * `netnsPath` or serve all of `proxies`. Tests override `program`.
 *
 * The caller retains ownership of the descriptors it passes in. Duplicating them would be simpler but would
 * cost an extra descriptor per published port. Descriptors that the worker opens are tracked in shared memory
 * so that they can be closed after a crash.
 */
export function startProxyThread(
  netnsPath: string,
  proxies: readonly PortProxy[],
  program = workerProgram,
): ProxyThread {
  const limits = proxyLimits(descriptorLimit());
  const exiting = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const ledger = newLedgerMemory();
  const wakeFd = sys.eventfd();
  const wake = () => void writeSync(wakeFd, one64);
  // process.exit() waits for all threads but cannot interrupt one that is blocked in epoll_wait(2).
  const stopThread = () => {
    Atomics.store(exiting, 0, 1);
    wake();
  };
  const onExit = () => {
    process.removeListener("exit", stopThread);
    new DescriptorLedger(ledger).closeAll();
    sys.close(wakeFd);
  };
  process.once("exit", stopThread);
  const workerData: ProxyWorkerStart = { netnsPath, proxies, limits, wakeFd, exiting, ledger };
  try {
    return new WorkerThread(program, { name: "weft-proxy", workerData, wake, onExit });
  } catch (error) {
    onExit();
    throw error;
  }
}

/** Returns the process's limit on open files. */
function descriptorLimit(): number {
  const [, soft] = /^Max open files\s+(\d+|unlimited)/m.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
  return soft === "unlimited" ? Number.MAX_SAFE_INTEGER : Number(soft ?? 1024);
}
