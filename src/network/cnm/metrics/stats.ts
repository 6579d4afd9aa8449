import type { DnsStats } from "../../dns/index.ts";
import type { ProxyStats } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import type { Durations, Verb } from "../context/operations.ts";
import type { RepairCounters } from "../recovery/self-repair.ts";
import type { CountedKernel, KernelStats } from "./counted-kernel.ts";

/** Controller metrics since startup. */
export interface ControllerStats {
  /** Durations per operation type. Types that never ran are omitted. */
  readonly operations: Readonly<Partial<Record<Verb, Durations>>>;
  /** The number of operations in progress. */
  readonly running: number;
  /** The number of background jobs in progress, such as deletions. */
  readonly background: number;
  /** Kernel requests made by the reconciler. */
  readonly kernel: KernelStats;
  readonly repairs: RepairCounters;
  readonly ports: {
    /** The number of reserved host ports. */
    readonly published: number;
    /** The number of published ports taken over by other processes. */
    readonly lost: number;
    /** Omitted if no port is proxied or the proxy thread is unresponsive. */
    readonly proxies?: ProxyStats;
  };
  /** Omitted if there is no resolver or its thread is unresponsive. */
  readonly dns?: DnsStats;
}

/** Callbacks that fetch statistics from the worker threads. */
export interface ThreadStats {
  readonly dns?: () => Promise<DnsStats>;
  readonly proxies?: () => Promise<ProxyStats>;
}

/** Collects metrics from the main thread and the worker threads. */
export async function statsOf(
  context: CnmContext,
  threads: ThreadStats,
  kernel: CountedKernel,
  repairs: RepairCounters,
): Promise<ControllerStats> {
  const [dns, proxies] = await Promise.all([tryFetch(threads.dns), tryFetch(threads.proxies)]);
  const { operations, background, hostPorts, lostPorts } = context;
  const lost = [...lostPorts.values()].reduce((sum, ports) => sum + ports.size, 0);
  return {
    operations: operations.stats,
    running: operations.running,
    background: background.size,
    kernel: kernel.stats,
    repairs,
    ports: {
      published: hostPorts.size,
      lost,
      ...(proxies === undefined ? {} : { proxies }),
    },
    ...(dns === undefined ? {} : { dns }),
  };
}

/** Returns undefined if a thread is unresponsive, so that the other metrics are still reported. */
function tryFetch<T>(fetchStats: (() => Promise<T>) | undefined): Promise<T | undefined> {
  return fetchStats === undefined ? Promise.resolve(undefined) : fetchStats().catch(() => undefined);
}
