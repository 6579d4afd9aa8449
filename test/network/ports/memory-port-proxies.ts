import { Events, WeftError } from "../../../src/core/index.ts";
import {
  newProxyCounters,
  type PortProxies,
  type PortProxy,
  type ProxyStats,
} from "../../../src/network/ports/port-proxies.ts";

/** A fake {@link PortProxies} for tests. It records the proxies but forwards no traffic. */
export class MemoryPortProxies implements PortProxies {
  readonly failures = new Events<WeftError>();
  readonly #served = new Map<string, PortProxy>();
  #closeReason: WeftError | undefined;

  /** The active proxies, keyed by ID. */
  get served(): ReadonlyMap<string, PortProxy> {
    return this.#served;
  }

  async serve(proxies: readonly PortProxy[]): Promise<void> {
    this.#requireOpen();
    const started = new Map<string, PortProxy>();
    for (const proxy of proxies) {
      if (this.#served.has(proxy.id) || started.has(proxy.id))
        throw new WeftError("OBJECT_CONFLICT", `port proxy ${proxy.id} is already running. Stop it first`);
      started.set(proxy.id, proxy);
    }
    for (const [id, proxy] of started) this.#served.set(id, proxy);
  }

  async stop(ids: readonly string[]): Promise<void> {
    this.#requireOpen();
    for (const id of ids) this.#served.delete(id);
  }

  async stats(): Promise<ProxyStats> {
    this.#requireOpen();
    return { ports: this.#served.size, openConnections: 0, openSessions: 0, counters: newProxyCounters() };
  }

  async close(): Promise<void> {
    this.#closeReason ??= new WeftError("CONTROLLER_CLOSED", "the proxy service is closed");
    this.#served.clear();
  }

  #requireOpen(): void {
    if (this.#closeReason !== undefined) throw this.#closeReason;
  }
}
