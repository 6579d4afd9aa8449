import { readFileSync, writeSync } from "node:fs";
import { Events, WeftError, WorkerThread } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { DescriptorLedger, newLedgerMemory } from "./descriptor-ledger.ts";
import type { PortProxies, PortProxy, ProxyStats } from "./port-proxies.ts";
import { type ProxyLimits, proxyLimits } from "./proxy-context.ts";
import type { ProxyRequest, ProxyWorkerStart } from "./proxy-messages.ts";

/** Overrides, mainly for tests. */
export interface ProxyServiceInit {
  /** Defaults to {@link proxyLimits} for the process's open file limit. */
  readonly limits?: ProxyLimits;
  /** An alternative entry point for the worker thread. */
  readonly worker?: URL;
}

// tsc does not rewrite this URL, so it refers to the compiled .js file.
const workerProgram = new URL("./proxy-worker.js", import.meta.url);

/** The value 1 as a uint64, for incrementing an eventfd(2). */
const one64 = Buffer.from(BigUint64Array.of(1n).buffer);

/**
 * Runs a host's proxies in a worker thread so that a busy main thread cannot delay them.
 *
 * The caller retains ownership of the descriptors it passes in, and may close them once {@link stop} or
 * {@link close} resolves. Duplicating them would be simpler but would cost an extra descriptor per published
 * port. Descriptors that the worker opens are tracked in shared memory so that they can be closed after a
 * crash.
 *
 * The worker keeps the process alive only while a call is pending. Once it has crashed or been closed, every
 * method rejects with the reason.
 */
export class ProxyService implements PortProxies {
  readonly failures = new Events<WeftError>();
  readonly #thread: WorkerThread<ProxyRequest, ProxyStats | undefined>;

  private constructor(program: URL, start: ProxyWorkerStart) {
    const wake = () => void writeSync(start.wakeFd, one64);
    // process.exit() waits for all threads but cannot interrupt one that is blocked in epoll_wait(2).
    const stopThread = () => {
      Atomics.store(start.exiting, 0, 1);
      wake();
    };
    this.#thread = new WorkerThread(program, {
      name: "weft-proxy",
      workerData: start,
      wake,
      onExit: (crash) => {
        process.removeListener("exit", stopThread);
        new DescriptorLedger(start.ledger).closeAll();
        sys.close(start.wakeFd);
        if (crash !== undefined) this.failures.emit(crash);
      },
    });
    process.once("exit", stopThread);
  }

  /**
   * Starts the worker. The proxies connect to targets from the network namespace at `hostNetnsPath`. Rejects
   * with INTERNAL if the worker cannot start or cannot enter the namespace.
   */
  static async start(hostNetnsPath: string, init: ProxyServiceInit = {}): Promise<ProxyService> {
    const start: ProxyWorkerStart = {
      netnsPath: hostNetnsPath,
      limits: init.limits ?? proxyLimits(descriptorLimit()),
      wakeFd: sys.eventfd(),
      exiting: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
      ledger: newLedgerMemory(),
    };
    let service: ProxyService;
    try {
      service = new ProxyService(init.worker ?? workerProgram, start);
    } catch (error) {
      sys.close(start.wakeFd);
      throw error;
    }
    await service.#thread.ready;
    return service;
  }

  async serve(proxies: readonly PortProxy[]): Promise<void> {
    await this.#thread.call({ kind: "serve", proxies });
  }

  async stop(ids: readonly string[]): Promise<void> {
    await this.#thread.call({ kind: "stop", ids });
  }

  async stats(): Promise<ProxyStats> {
    const stats = await this.#thread.call({ kind: "stats" });
    if (stats === undefined) throw new WeftError("INTERNAL", "the proxy worker did not return its counters");
    return stats;
  }

  close(): Promise<void> {
    return this.#thread.close({ kind: "close" });
  }
}

/** Returns the process's limit on open files. */
function descriptorLimit(): number {
  const [, soft] = /^Max open files\s+(\d+|unlimited)/m.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
  return soft === "unlimited" ? Number.MAX_SAFE_INTEGER : Number(soft ?? 1024);
}
