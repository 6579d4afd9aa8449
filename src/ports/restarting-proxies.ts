import { Events, KeyedLock, WeftError } from "../core/index.ts";
import { newProxyCounters, type PortProxies, type PortProxy, type ProxyStats } from "./port-proxies.ts";

/** A request that was sent to a service, with its pending answer. */
interface SentRequest {
  readonly service: PortProxies;
  readonly answer: Promise<void>;
}

/**
 * Runs a proxy service on demand. It starts the service when the first port must be served, because most hosts publish
 * none. After a crash it starts a new service for the same ports, which are still reserved.
 */
export class RestartingProxies implements PortProxies {
  /** Emits the reason of each crash, and the error if the new service cannot start. */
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

  /** If the service crashes before it answers, the request is repeated once with the next service. */
  async serve(proxies: readonly PortProxy[]): Promise<void> {
    const { service, answer } = await this.#send(proxies);
    try {
      await answer;
    } catch (error) {
      if (this.#closed || this.#service === service) throw error;
      await (await this.#send(proxies)).answer;
    }
  }

  /**
   * Sends a request to the service. Resolves before the service has answered, so that the lock is free for further
   * requests. The service handles them in order.
   */
  #send(proxies: readonly PortProxy[]): Promise<SentRequest> {
    return this.#exclusively(async () => {
      const service = await this.#startedService();
      const former = proxies.map(({ id }) => this.#served.get(id));
      for (const proxy of proxies) this.#served.set(proxy.id, proxy);
      const answer = service.serve(proxies).catch((error: unknown) => {
        for (const [i, proxy] of proxies.entries()) this.#restoreEntry(proxy, former[i]);
        throw error;
      });
      return { service, answer };
    });
  }

  /**
   * Starts a service if none runs, without waiting for it. Call it as soon as a port is about to be published, because
   * the start takes longer than all other steps. {@link serve} reports errors of the start.
   */
  prestart(): void {
    if (this.#service !== undefined || this.#prestarting || this.#closed) return;
    this.#prestarting = true;
    this.#exclusively(() => this.#startedService())
      .catch(() => {}) // serve() starts again, and reports the error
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
        // The service has crashed meanwhile and serves nothing any more.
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

  /**
   * Restores the former proxy with this id after the service refused a new one, unless the entry has changed again
   * since.
   */
  #restoreEntry(refused: PortProxy, former: PortProxy | undefined): void {
    if (this.#served.get(refused.id) !== refused) return;
    if (former === undefined) this.#served.delete(refused.id);
    else this.#served.set(refused.id, former);
  }

  /** Returns the service. If none runs, starts one that serves all ports. */
  async #startedService(): Promise<PortProxies> {
    if (this.#service !== undefined) return this.#service;
    const service = await this.#start();
    service.failures.subscribe((error) => this.#handleCrash(service, error));
    this.#service = service;
    try {
      await service.serve([...this.#served.values()]);
      return service;
    } catch (error) {
      this.#service = undefined; // the next service tries all ports again
      await service.close().catch(() => {}); // the error from `serve` is the one to report
      throw error;
    }
  }

  #handleCrash(service: PortProxies, crash: WeftError): void {
    if (this.#service !== service || this.#closed) return;
    this.#service = undefined;
    this.failures.emit(crash);
    this.#exclusively(async () => {
      if (this.#served.size > 0) await this.#startedService();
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
