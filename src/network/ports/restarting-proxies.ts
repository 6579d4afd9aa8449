import { Events, KeyedLock, WeftError } from "../../core/index.ts";
import { newProxyCounters, type PortProxies, type PortProxy, type ProxyStats } from "./port-proxies.ts";

/** An in-flight request and the service that it was sent to. */
interface SentRequest {
  readonly service: PortProxies;
  readonly response: Promise<void>;
}

/**
 * Supervises a proxy service. The service starts lazily, since most hosts publish no ports, and is restarted
 * with the same reserved ports after a crash.
 */
export class RestartingProxies implements PortProxies {
  /** Emits an error on each crash and each failed restart. */
  readonly failures = new Events<WeftError>();
  readonly #start: () => Promise<PortProxies>;
  readonly #served = new Map<string, PortProxy>();
  readonly #lock = new KeyedLock();
  #service: PortProxies | undefined;
  #prestarting = false;
  #closed = false;

  constructor(start: () => Promise<PortProxies>) {
    this.#start = start;
  }

  /** Starts the proxies. Retries once if the proxy service crashes before responding. */
  async serve(proxies: readonly PortProxy[]): Promise<void> {
    const { service, response } = await this.#send(proxies);
    try {
      await response;
    } catch (error) {
      if (this.#closed || this.#service === service) throw error;
      await (await this.#send(proxies)).response;
    }
  }

  /**
   * Sends a request without awaiting the response, so that the lock is free for other callers. The service
   * handles requests in order.
   */
  #send(proxies: readonly PortProxy[]): Promise<SentRequest> {
    return this.#exclusively(async () => {
      const service = await this.#ensureService();
      const previous = proxies.map(({ id }) => this.#served.get(id));
      for (const proxy of proxies) this.#served.set(proxy.id, proxy);
      const response = service.serve(proxies).catch((error: unknown) => {
        for (const [i, proxy] of proxies.entries()) this.#restoreEntry(proxy, previous[i]);
        throw error;
      });
      return { service, response };
    });
  }

  /**
   * Starts the service in the background if it is not running. Call this as early as possible, because
   * startup is the slowest step in publishing a port. Startup errors surface in {@link serve}.
   */
  prestart(): void {
    if (this.#service !== undefined || this.#prestarting || this.#closed) return;
    this.#prestarting = true;
    this.#exclusively(() => this.#ensureService())
      .catch(() => {}) // serve() retries and reports the error
      .finally(() => {
        this.#prestarting = false;
      });
  }

  stop(ids: readonly string[]): Promise<void> {
    return this.#exclusively(async () => {
      for (const id of ids) this.#served.delete(id);
      const service = this.#service;
      try {
        await service?.stop(ids);
      } catch (error) {
        if (this.#service === service) throw error;
        // The service crashed in the meantime, so the proxies have already stopped.
      }
    });
  }

  async stats(): Promise<ProxyStats> {
    const stats = await this.#service?.stats();
    return stats ?? { ports: 0, openConnections: 0, openSessions: 0, counters: newProxyCounters() };
  }

  close(): Promise<void> {
    return this.#lock.run("proxies", async () => {
      this.#closed = true;
      await this.#service?.close();
      this.#service = undefined;
      this.#served.clear();
    });
  }

  /** Restores the `previous` config after a proxy fails to start, unless a newer config has been set. */
  #restoreEntry(rejected: PortProxy, previous: PortProxy | undefined): void {
    if (this.#served.get(rejected.id) !== rejected) return;
    if (previous === undefined) this.#served.delete(rejected.id);
    else this.#served.set(rejected.id, previous);
  }

  /** Returns the running service, or starts a new one and restores all ports on it. */
  async #ensureService(): Promise<PortProxies> {
    if (this.#service !== undefined) return this.#service;
    const service = await this.#start();
    service.failures.subscribe((error) => this.#handleCrash(service, error));
    this.#service = service;
    try {
      await service.serve([...this.#served.values()]);
      return service;
    } catch (error) {
      this.#service = undefined; // the next service retries all ports
      await service.close().catch(() => {}); // the error from `serve` is the one to report
      throw error;
    }
  }

  #handleCrash(service: PortProxies, crash: WeftError): void {
    if (this.#service !== service || this.#closed) return;
    this.#service = undefined;
    this.failures.emit(crash);
    this.#exclusively(async () => {
      if (this.#served.size > 0) await this.#ensureService();
    }).catch((error: unknown) => {
      if (error instanceof WeftError && !this.#closed) this.failures.emit(error);
    });
  }

  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    return this.#lock.run("proxies", async () => {
      if (this.#closed) throw new WeftError("CONTROLLER_CLOSED", "the proxies are closed");
      return await work();
    });
  }
}
