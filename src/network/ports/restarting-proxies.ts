import { Events, Supervisor, type WeftError } from "../../core/index.ts";
import { newProxyCounters, type PortProxies, type PortProxy, type ProxyStats } from "./port-proxies.ts";
import { type ProxyThread, startProxyThread } from "./proxy-thread.ts";

/**
 * Runs a host's proxies in a worker thread so that a busy main thread cannot delay them. The thread starts
 * lazily, since most hosts publish no ports. After a crash, it is restarted immediately with the same reserved
 * ports. If that fails, the next {@link serve} tries again.
 */
export class RestartingProxies implements PortProxies {
  /** Emits an error on each crash and each failed restart. */
  readonly failures = new Events<WeftError>();
  readonly #supervisor: Supervisor<ProxyThread>;
  readonly #served = new Map<string, PortProxy>();

  /** The proxies connect to targets from the namespace at `hostNetnsPath`. Tests override `startThread`. */
  constructor(hostNetnsPath: string, startThread = startProxyThread) {
    this.#supervisor = new Supervisor({
      name: "the port proxy",
      start: () => startThread(hostNetnsPath, [...this.#served.values()]),
      onFailure: (error, failure) => {
        if (failure === "crash" && this.#served.size > 0) this.#supervisor.restartAfter(0);
        if (failure !== "start") this.failures.emit(error); // serve() reports a failed start
      },
    });
  }

  /**
   * Starts the thread in the background if it is not running. Call this as early as possible, because
   * startup is the slowest step in publishing a port.
   */
  prestart(): void {
    try {
      this.#supervisor.ensureStarted();
    } catch {
      // serve() retries and reports the error
    }
  }

  serve(proxies: readonly PortProxy[]): Promise<void> {
    return this.#supervisor.run(async (thread) => {
      // Record the proxies before the response arrives, so that a later stop() finds them.
      const previous = proxies.map(({ id }) => this.#served.get(id));
      for (const proxy of proxies) this.#served.set(proxy.id, proxy);
      try {
        await thread.call("serve", proxies);
      } catch (error) {
        for (const [i, proxy] of proxies.entries()) this.#restoreEntry(proxy, previous[i]);
        throw error;
      }
    });
  }

  stop(ids: readonly string[]): Promise<void> {
    for (const id of ids) this.#served.delete(id);
    return this.#supervisor.release((thread) => thread.call("stop", ids));
  }

  async stats(): Promise<ProxyStats> {
    const stats = await this.#supervisor.thread?.call("stats");
    return stats ?? { ports: 0, openConnections: 0, openSessions: 0, counters: newProxyCounters() };
  }

  close(): Promise<void> {
    return this.#supervisor.close();
  }

  /** Restores the `previous` config after a proxy fails to start, unless a newer config has been set. */
  #restoreEntry(rejected: PortProxy, previous: PortProxy | undefined): void {
    if (this.#served.get(rejected.id) !== rejected) return;
    if (previous === undefined) this.#served.delete(rejected.id);
    else this.#served.set(rejected.id, previous);
  }
}
