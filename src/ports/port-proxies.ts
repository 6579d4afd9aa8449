import type { Events, IpAddress, WeftError } from "../core/index.ts";

/** A reserved port that a proxy serves in user space. */
export interface PortProxy {
  /** Identifies the proxy in calls to {@link PortProxies}. The caller chooses it. */
  readonly id: string;
  readonly protocol: "tcp" | "udp";
  /**
   * The socket that reserves the port. It must listen for TCP, and be bound for UDP, with IP_PKTINFO set, and for IPv6
   * also IPV6_RECVPKTINFO. The caller keeps the descriptor, and must not close it before {@link PortProxies.stop} has
   * resolved.
   */
  readonly fd: number;
  /** The sandbox's address. The proxy connects to it from the host's network namespace. */
  readonly target: IpAddress;
  readonly targetPort: number;
  /** The target for IPv4 clients, if an IPv6 socket also accepts them and their target is a different one. */
  readonly ipv4Target?: { readonly address: IpAddress; readonly port: number };
  /** Leaves established TCP connections open when the proxy stops, until either peer closes them. */
  readonly keepsConnections?: true;
}

/** The current state of the proxies, and their counters. */
export interface ProxyStats {
  /** Ports that are served now. */
  readonly ports: number;
  /** TCP connections that are open now. */
  readonly openConnections: number;
  /** UDP sessions that are open now. */
  readonly openSessions: number;
  readonly counters: Readonly<ProxyCounters>;
}

/** Counts what the proxies have done since they were started. All counters only grow. */
export interface ProxyCounters {
  /** Accepted TCP connections. */
  connections: number;
  /**
   * TCP connections whose target refused, did not answer in time, or could not be asked because no descriptor was left.
   */
  connectionFailures: number;
  /** How often a port stopped accepting because of a limit on connections or a lack of descriptors or memory. */
  heldBack: number;
  /** Started UDP sessions. */
  sessions: number;
  /** UDP sessions that could not start, or whose target refused. */
  sessionFailures: number;
  /** UDP sessions closed early to make room for newer ones. */
  sessionsEvicted: number;
  /** Datagrams that could not be forwarded. */
  datagramsDropped: number;
  /** Bytes forwarded from clients to targets. */
  bytesIn: number;
  /** Bytes forwarded from targets to clients. */
  bytesOut: number;
}

/** Returns counters that are all zero. */
export function newProxyCounters(): ProxyCounters {
  return {
    connections: 0,
    connectionFailures: 0,
    heldBack: 0,
    sessions: 0,
    sessionFailures: 0,
    sessionsEvicted: 0,
    datagramsDropped: 0,
    bytesIn: 0,
    bytesOut: 0,
  };
}

/**
 * Serves reserved ports in user space where NAT does not work: for clients of [::1], for IPv6 clients of a sandbox that
 * only has IPv4, and for all clients while the firewall rules are missing, for example after `nft flush ruleset`.
 * Implemented by {@link ProxyService}, and for tests by MemoryPortProxies.
 */
export interface PortProxies {
  /**
   * Emits the reason when the proxies have stopped unexpectedly. No port is served then. The ports are still reserved,
   * so new proxies can serve them.
   */
  readonly failures: Events<WeftError>;
  /**
   * Starts all of these proxies, or none. Resolves when all of them serve. Rejects with OBJECT_CONFLICT if an id is
   * already in use, and with KERNEL if a descriptor is not a suitable socket.
   */
  serve(proxies: readonly PortProxy[]): Promise<void>;
  /**
   * Stops these proxies and closes their connections. Ignores unknown ids. After the promise has resolved, closing the
   * socket frees the port.
   */
  stop(ids: readonly string[]): Promise<void>;
  stats(): Promise<ProxyStats>;
  /** Stops all proxies. */
  close(): Promise<void>;
}
