import { WeftError } from "../../core/index.ts";
import { isKernelError, isMappedIpv4, socketAddress, sys } from "../../linux/kernel/index.ts";
import type { Datagram, DatagramOrigin } from "./datagram.ts";
import type { PortProxy } from "./port-proxies.ts";
import type { ProxyContext } from "./proxy-context.ts";

/** Maximum datagrams to forward before yielding to other sockets. */
const maxDatagrams = 32;

/** A session's position in the LRU list is updated at most this often. */
const reorderMs = 1000;

/** One client of a UDP port, with a dedicated socket to the target. */
export interface UdpSession {
  readonly fd: number;
  readonly origin: DatagramOrigin;
  readonly port: UdpProxy;
  /** Time of the last datagram in either direction. */
  lastSeen: number;
  /** When the session was last moved to the end of the LRU order. */
  orderedAt: number;
  /** Whether the target has sent a datagram. */
  replied: boolean;
}

/** State shared by all UDP proxies. */
export interface UdpProxyShared {
  readonly context: ProxyContext;
  /** All sessions, least recently used first. See {@link UdpSession.orderedAt}. */
  readonly sessions: Set<UdpSession>;
  readonly datagram: Datagram;
}

/**
 * Proxies datagrams from one bound socket, which the caller continues to own. Each client gets a session so
 * that replies can be routed back to it. Replies come from the address that the client originally sent to.
 */
export class UdpProxy {
  readonly #fd: number;
  readonly #target: Uint8Array;
  readonly #ipv4Target: Uint8Array | undefined;
  readonly #shared: UdpProxyShared;
  /** Keyed by {@link DatagramOrigin.key}, least recently used first. */
  readonly #sessions = new Map<string, UdpSession>();

  /** Throws KERNEL if the descriptor is not a UDP socket. */
  constructor({ fd, target, targetPort, ipv4Target }: PortProxy, shared: UdpProxyShared) {
    this.#fd = fd;
    this.#target = socketAddress(target, targetPort);
    this.#ipv4Target = ipv4Target && socketAddress(ipv4Target.address, ipv4Target.port);
    this.#shared = shared;
    requireDatagrams(fd);
    shared.context.poller.add(fd, sys.EPOLLIN, () => this.#receive());
  }

  /** Stops the proxy and closes its sessions. */
  close(): void {
    this.#shared.context.poller.remove(this.#fd);
    for (const session of [...this.#sessions.values()]) this.closeSession(session);
  }

  closeSession(session: UdpSession): void {
    const { context, sessions } = this.#shared;
    if (!sessions.delete(session)) return;
    this.#sessions.delete(session.origin.key);
    context.poller.forget(session.fd);
    context.descriptors.close(session.fd);
  }

  #receive(): void {
    const { datagram } = this.#shared;
    for (let i = 0; i < maxDatagrams; i++) {
      try {
        const length = datagram.receive(this.#fd);
        if (length === undefined) return;
        this.#forward(datagram.originKey(), length);
      } catch (error) {
        if (!isKernelError(error)) throw error;
        // The kernel reports a network error only once, so keep reading.
      }
    }
  }

  #forward(key: string, length: number): void {
    const { context, datagram } = this.#shared;
    const session = this.#sessions.get(key) ?? this.#startSession(datagram.origin(key));
    if (session === undefined) return;
    this.#markUsed(session);
    try {
      if (sys.sendNow(session.fd, datagram.payload, length) !== undefined) context.counters.bytesIn += length;
    } catch (error) {
      this.#handleError(session, error);
    }
  }

  #receiveReplies(session: UdpSession): void {
    const { datagram } = this.#shared;
    try {
      for (let i = 0; i < maxDatagrams; i++) {
        const length = sys.recvNow(session.fd, datagram.payload, "a port's target");
        if (length === undefined) return;
        session.replied = true;
        this.#markUsed(session);
        this.#sendReply(session.origin, length);
      }
    } catch (error) {
      this.#handleError(session, error);
    }
  }

  #sendReply(origin: DatagramOrigin, length: number): void {
    const { counters } = this.#shared.context;
    try {
      if (this.#shared.datagram.reply(this.#fd, origin, length)) counters.bytesOut += length;
    } catch (error) {
      if (!isKernelError(error)) throw error;
      // The client is unreachable now, so the reply is dropped.
    }
  }

  /**
   * Closes the session if the target refused a datagram or is unreachable. The client's next datagram opens a
   * new session.
   */
  #handleError(session: UdpSession, error: unknown): void {
    if (!isKernelError(error)) throw error;
    if (isKernelError(error, "EMSGSIZE", "EPERM", "ENOBUFS")) return; // affects only this datagram
    this.#shared.context.counters.sessionFailures++;
    this.closeSession(session);
  }

  /** Starts a session. If the target is unreachable, counts a failure and returns undefined. */
  #startSession(origin: DatagramOrigin): UdpSession | undefined {
    const { context, sessions } = this.#shared;
    this.#evictIfFull();
    let fd: number | undefined;
    try {
      fd = this.#openSocket(this.#ipv4Target && isMappedIpv4(origin.name) ? this.#ipv4Target : this.#target);
      const now = context.now();
      const session: UdpSession = { fd, origin, port: this, lastSeen: now, orderedAt: now, replied: false };
      context.poller.add(fd, sys.EPOLLIN, () => this.#receiveReplies(session));
      this.#sessions.set(origin.key, session);
      sessions.add(session);
      context.counters.sessions++;
      return session;
    } catch (error) {
      if (!isKernelError(error)) throw error;
      if (fd !== undefined) context.descriptors.close(fd);
      context.counters.sessionFailures++;
      return undefined;
    }
  }

  /** Opens a socket for one session and connects it to `target`. Throws KernelError. */
  #openSocket(target: Uint8Array): number {
    const { descriptors } = this.#shared.context;
    const domain = target.length === 16 ? sys.AF_INET : sys.AF_INET6;
    const fd = descriptors.own(sys.socket(domain, sys.SOCK_DGRAM | sys.SOCK_NONBLOCK, 0));
    try {
      sys.connect(fd, target, "a port's target");
      return fd;
    } catch (error) {
      descriptors.close(fd);
      throw error;
    }
  }

  #evictIfFull(): void {
    const { context, sessions } = this.#shared;
    const full = this.#sessions.size >= context.limits.maxSessionsPerPort;
    const [oldest] = full ? this.#sessions.values() : sessions;
    if (oldest === undefined || (!full && sessions.size < context.limits.maxSessions)) return;
    oldest.port.closeSession(oldest);
  }

  #markUsed(session: UdpSession): void {
    const { context, sessions } = this.#shared;
    const now = context.now();
    session.lastSeen = now;
    if (now - session.orderedAt < reorderMs) return;
    session.orderedAt = now;
    sessions.delete(session);
    sessions.add(session);
    this.#sessions.delete(session.origin.key);
    this.#sessions.set(session.origin.key, session);
  }
}

/** Closes the sessions that have been idle for too long. */
export function expireSessions({ context, sessions }: UdpProxyShared): void {
  const { unrepliedSessionIdleMs, repliedSessionIdleMs } = context.limits;
  const now = context.now();
  for (const session of sessions) {
    // The remaining sessions were used more recently.
    if (now - session.orderedAt < unrepliedSessionIdleMs) return;
    const maxIdleMs = session.replied ? repliedSessionIdleMs : unrepliedSessionIdleMs;
    if (now - session.lastSeen >= maxIdleMs) session.port.closeSession(session);
  }
}

function requireDatagrams(fd: number): void {
  if (sys.getsockoptNumber(fd, sys.SOL_SOCKET, sys.SO_TYPE) !== sys.SOCK_DGRAM)
    throw new WeftError("KERNEL", `fd ${fd} is not a UDP socket`);
}
