import { WeftError } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { Datagram } from "./datagram.ts";
import type { DescriptorLedger } from "./descriptor-ledger.ts";
import { Poller } from "./poller.ts";
import { newProxyCounters, type PortProxy, type ProxyStats } from "./port-proxies.ts";
import type { ProxyContext, ProxyLimits } from "./proxy-context.ts";
import { TcpProxy, type TcpProxyShared } from "./tcp-proxy.ts";
import { expireSessions, UdpProxy, type UdpProxyShared } from "./udp-proxy.ts";

/** Interval between timeout checks, which run only while something can time out. */
const sweepMs = 1000;

export interface ProxyEngineInit {
  readonly descriptors: DescriptorLedger;
  readonly limits: ProxyLimits;
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number;
}

/**
 * Runs all of a host's proxies on one thread, using epoll(7) and raw system calls instead of Node's event
 * loop. All work happens in {@link step}. Connections to targets originate in the thread's network namespace.
 */
export class ProxyEngine {
  readonly #context: ProxyContext;
  readonly #tcp: TcpProxyShared;
  readonly #udp: UdpProxyShared;
  readonly #proxies = new Map<string, TcpProxy | UdpProxy>();
  #nextSweep = 0;
  #isClosed = false;

  constructor(init: ProxyEngineInit) {
    const poller = new Poller();
    init.descriptors.own(poller.fd);
    const context = { ...init, poller, counters: newProxyCounters() };
    this.#context = context;
    this.#tcp = { context, connections: new Set(), connecting: new Set(), paused: new Set() };
    this.#udp = { context, sessions: new Set(), datagram: new Datagram() };
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Calls `onWake` whenever `fd` is readable. */
  wakeOn(fd: number, onWake: () => void): void {
    this.#context.poller.add(fd, sys.EPOLLIN, onWake);
  }

  /** Starts the proxies, rolling back if any of them fails. Throws OBJECT_CONFLICT or KERNEL. */
  serve(proxies: readonly PortProxy[]): void {
    const started: string[] = [];
    try {
      for (const proxy of proxies) {
        if (this.#proxies.has(proxy.id))
          throw new WeftError("OBJECT_CONFLICT", `port proxy ${proxy.id} is already running. Stop it first`);
        this.#proxies.set(
          proxy.id,
          proxy.protocol === "tcp" ? new TcpProxy(proxy, this.#tcp) : new UdpProxy(proxy, this.#udp),
        );
        started.push(proxy.id);
      }
    } catch (error) {
      this.stop(started);
      throw error;
    }
  }

  /** Stops the given proxies and closes their connections and sessions. Ignores unknown IDs. */
  stop(ids: readonly string[]): void {
    for (const id of ids) {
      this.#proxies.get(id)?.close();
      this.#proxies.delete(id);
    }
  }

  /** Waits up to `timeoutMs` (-1 for no limit) for events, handles them, and returns the event count. */
  step(timeoutMs: number): number {
    const ready = this.#context.poller.wait(this.#waitMs(timeoutMs));
    if (this.#needsSweep() && this.#context.now() >= this.#nextSweep) this.#sweep();
    return ready;
  }

  stats(): ProxyStats {
    return {
      ports: this.#proxies.size,
      openConnections: this.#tcp.connections.size,
      openSessions: this.#udp.sessions.size,
      counters: { ...this.#context.counters },
    };
  }

  /** Stops all proxies and closes the engine's descriptors. */
  close(): void {
    this.#isClosed = true;
    this.stop([...this.#proxies.keys()]);
    for (const connection of [...this.#tcp.connections]) connection.abort();
    this.#context.descriptors.close(this.#context.poller.fd);
  }

  #needsSweep(): boolean {
    return this.#tcp.connecting.size + this.#tcp.paused.size + this.#udp.sessions.size > 0;
  }

  #waitMs(timeoutMs: number): number {
    if (!this.#needsSweep()) return timeoutMs;
    const untilSweep = Math.max(0, Math.ceil(this.#nextSweep - this.#context.now()));
    return timeoutMs < 0 ? untilSweep : Math.min(timeoutMs, untilSweep);
  }

  #sweep(): void {
    const now = this.#context.now();
    this.#nextSweep = now + sweepMs;
    for (const connection of this.#tcp.connecting) {
      if (!connection.connecting) this.#tcp.connecting.delete(connection);
      else if (connection.deadline <= now) connection.fail();
      else break;
    }
    // Retry paused ports, since descriptors or memory may have been freed even if no proxied connection has
    // closed.
    for (const proxy of [...this.#tcp.paused]) proxy.resume();
    expireSessions(this.#udp);
  }
}
