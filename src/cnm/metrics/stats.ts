import type { DnsStats } from "../../dns/index.ts";
import type { ProxyStats } from "../../ports/index.ts";
import type { CnmContext } from "../context.ts";
import type { Durations, Verb } from "../operations.ts";
import type { RepairCounters } from "../recovery/self-repair.ts";
import type { CountedKernel, KernelFigures } from "./counted-kernel.ts";

/** The metrics of a controller since it was opened. */
export interface ControllerStats {
  /** The current number, including networks, endpoints and sandboxes that are being deleted. */
  readonly networks: number;
  readonly endpoints: number;
  readonly sandboxes: number;
  /** The operations that callers asked for. Operations that never ran are absent. */
  readonly operations: Readonly<Partial<Record<Verb, Durations>>>;
  /** The number of operations that are running. */
  readonly running: number;
  /** The number of deletions and other work that continues in the background. */
  readonly background: number;
  /** The requests of the reconciler to the kernel. */
  readonly kernel: KernelFigures;
  readonly repairs: RepairCounters;
  readonly ports: {
    /** The number of reserved host ports. */
    readonly published: number;
    /** The number of published ports that other programs have taken. */
    readonly lost: number;
    /** Absent if no port is proxied or the thread does not answer. */
    readonly proxies?: ProxyStats;
  };
  /** Absent if there is no resolver or its thread does not answer. */
  readonly dns?: DnsStats;
}

/** Returns the figures of the worker threads. */
export interface ThreadStats {
  readonly dns?: () => Promise<DnsStats>;
  readonly proxies?: () => Promise<ProxyStats>;
}

/** Collects the metrics of this thread and asks the worker threads for theirs. */
export async function statsOf(
  context: CnmContext,
  threads: ThreadStats,
  kernel: CountedKernel,
  repairs: RepairCounters,
): Promise<ControllerStats> {
  const [dns, proxies] = await Promise.all([answerOf(threads.dns), answerOf(threads.proxies)]);
  const { tables, operations, background, hostPorts, lostPorts } = context;
  const lost = [...lostPorts.values()].reduce((sum, ports) => sum + ports.size, 0);
  return {
    networks: tables.networks.size,
    endpoints: tables.endpoints.size,
    sandboxes: tables.sandboxes.size,
    operations: operations.figures,
    running: operations.running,
    background: background.size,
    kernel: kernel.figures,
    repairs,
    ports: {
      published: hostPorts.size,
      lost,
      ...(proxies === undefined ? {} : { proxies }),
    },
    ...(dns === undefined ? {} : { dns }),
  };
}

/** Returns undefined if a thread does not answer, so that the other figures are still reported. */
function answerOf<T>(ask: (() => Promise<T>) | undefined): Promise<T | undefined> {
  return ask === undefined ? Promise.resolve(undefined) : ask().catch(() => undefined);
}
