import type { DescriptorLedger } from "./descriptor-ledger.ts";
import type { Poller } from "./poller.ts";
import type { ProxyCounters } from "./port-proxies.ts";

export interface ProxyLimits {
  /** Limit on TCP connections across all ports. Beyond it, new clients wait in the listen backlog. */
  readonly maxConnections: number;
  /** Limit on TCP connections per port, so that one port cannot exhaust `maxConnections`. */
  readonly maxConnectionsPerPort: number;
  /** Timeout for connecting to a target. */
  readonly connectTimeoutMs: number;
  /** Limit on UDP sessions across all ports. Beyond it, the least recently used session is evicted. */
  readonly maxSessions: number;
  readonly maxSessionsPerPort: number;
  /** Idle timeout for a UDP session whose target has never replied. */
  readonly unrepliedSessionIdleMs: number;
  /** Idle timeout for a UDP session whose target has replied. */
  readonly repliedSessionIdleMs: number;
}

/**
 * Matches the defaults of nf_conntrack_udp_timeout and nf_conntrack_udp_timeout_stream (Linux:
 * Documentation/networking/nf_conntrack-sysctl.rst), so proxied UDP sessions last as long as NATed ones.
 */
const sessionTimeouts = { unrepliedSessionIdleMs: 30_000, repliedSessionIdleMs: 120_000 };

/** Derives limits from the open file limit, so that the proxies use at most half of the descriptors. */
export function proxyLimits(maxDescriptors: number): ProxyLimits {
  // A TCP connection needs two sockets and a UDP session needs one.
  const maxConnections = Math.max(1, Math.min(8192, Math.floor(maxDescriptors / 8)));
  const maxSessions = Math.max(1, Math.min(16_384, Math.floor(maxDescriptors / 4)));
  return {
    maxConnections,
    maxConnectionsPerPort: Math.ceil(maxConnections / 4),
    connectTimeoutMs: 10_000,
    maxSessions,
    maxSessionsPerPort: Math.ceil(maxSessions / 4),
    ...sessionTimeouts,
  };
}

/** Dependencies shared by all proxies on the worker thread. */
export interface ProxyContext {
  readonly poller: Poller;
  readonly descriptors: DescriptorLedger;
  readonly limits: ProxyLimits;
  readonly counters: ProxyCounters;
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number;
}

/** Transient socket(2) and accept(2) errors caused by running out of descriptors or memory. */
export const resourceErrors = ["EMFILE", "ENFILE", "ENOBUFS", "ENOMEM"] as const;
