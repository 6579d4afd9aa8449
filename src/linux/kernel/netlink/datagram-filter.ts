import type { NetlinkRequest } from "./message.ts";
import { GenerationFilter, type GenerationsFilter } from "./nftables/generation.ts";
import { LinkDriftFilter, type LinkDriftSpec, linkDriftQuery } from "./rtnetlink/link-drift.ts";
import { onLinkRouteFilter } from "./rtnetlink/routes-on-links.ts";

/**
 * Specifies which datagrams a monitor reports. The monitor thread drops the rest, which keeps monitoring
 * cheap for a process that makes many changes itself. Must be plain data, because it is sent to that thread.
 */
export type MonitorFilter = GenerationsFilter | LinkDriftSpec;

/** Filters a monitored socket's datagrams, buffering any that it can't decide on yet. */
export interface DatagramFilter {
  /** Filters a datagram and returns the datagrams now ready to report. The caller reuses the buffer. */
  pass(datagram: Buffer): readonly Uint8Array[];
  /** Discards all buffered datagrams and state. Called after the kernel drops messages. */
  reset(): void;
}

export function datagramFilter(filter: MonitorFilter): DatagramFilter {
  return filter.filter === "generations" ? new GenerationFilter(filter) : new LinkDriftFilter(filter);
}

/** Returns a classic BPF program that drops irrelevant datagrams in the kernel, if the filter has one. */
export function kernelFilterOf(filter: MonitorFilter | undefined): Uint8Array | undefined {
  return filter?.filter === "disturbed-links" ? onLinkRouteFilter([filter.protocol]) : undefined;
}

/**
 * Returns the dump request that initializes a filter's state, if it needs one. The monitor sends it on open
 * and after each overrun, and the replies pass through the filter like any other message.
 */
export function queryOf(filter: MonitorFilter | undefined): NetlinkRequest | undefined {
  return filter?.filter === "disturbed-links" ? linkDriftQuery : undefined;
}
