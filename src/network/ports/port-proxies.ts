import type { Events, IpAddress, WeftError } from "../../core/index.ts";

/** A reserved port served by the userland proxy. */
export interface PortProxy {
  /** A caller-chosen ID that identifies the proxy in {@link PortProxies} calls. */
  readonly id: string;
  readonly protocol: "tcp" | "udp";
  /**
   * The socket that reserves the port: a listening TCP socket, or a bound UDP socket with IP_PKTINFO (plus
   * IPV6_RECVPKTINFO for IPv6). The caller retains ownership and must not close it until
   * {@link PortProxies.stop} resolves.
   */
  readonly fd: number;
  /** The container's address. The proxy connects to it from the host network namespace. */
  readonly target: IpAddress;
  readonly targetPort: number;
  /** Overrides the target for IPv4 clients of a dual-stack socket. */
  readonly ipv4Target?: { readonly address: IpAddress; readonly port: number };
  /** Leaves established TCP connections open when the proxy stops, until either peer closes them. */
  readonly keepsConnections?: true;
}

export interface ProxyStats {
  /** Number of ports currently served. */
  readonly ports: number;
  readonly openConnections: number;
  /** Number of open UDP sessions. */
  readonly openSessions: number;
  readonly counters: Readonly<ProxyCounters>;
}

/** Cumulative counters since the proxy thread started. */
export interface ProxyCounters {
  /** Accepted TCP connections. */
  connections: number;
  /** TCP connections to a target that were refused, timed out, or failed for lack of file descriptors. */
  connectionFailures: number;
  /** UDP sessions created. */
  sessions: number;
  /** UDP sessions that failed to start or were refused by the target. */
  sessionFailures: number;
  /** Bytes forwarded from clients to targets. */
  bytesIn: number;
  /** Bytes forwarded from targets to clients. */
  bytesOut: number;
}

export function newProxyCounters(): ProxyCounters {
  return {
    connections: 0,
    connectionFailures: 0,
    sessions: 0,
    sessionFailures: 0,
    bytesIn: 0,
    bytesOut: 0,
  };
}

/**
 * Proxies reserved ports in user space where NAT does not work: connections to [::1], IPv6 clients of an
 * IPv4-only container, and all traffic while the firewall rules are missing (e.g. after `nft flush ruleset`).
 * Implemented by `RestartingProxies`, and by `MemoryPortProxies` in tests.
 */
export interface PortProxies {
  /** Emits an error if the proxies crash. The ports stay reserved, so a new thread can take over. */
  readonly failures: Events<WeftError>;
  /**
   * Starts the proxies atomically and resolves once all are serving. Rejects with OBJECT_CONFLICT if an ID is
   * already in use, or KERNEL if a descriptor is not a suitable socket.
   */
  serve(proxies: readonly PortProxy[]): Promise<void>;
  /**
   * Stops the given proxies and closes their connections, ignoring unknown IDs. Once this resolves, the
   * caller can close the sockets to free the ports.
   */
  stop(ids: readonly string[]): Promise<void>;
  stats(): Promise<ProxyStats>;
  /** Stops all proxies. */
  close(): Promise<void>;
}
