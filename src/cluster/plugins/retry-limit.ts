import type { NodeLog } from "../node-log.ts";

const maxFailures = 3;

/**
 * Gives up on a plugin call that keeps failing, so that it cannot block later calls forever. Plugin downtime
 * does not count toward the limit, because the plugin lookup fails before any call is made.
 */
export class RetryLimit {
  readonly #plugin: string;
  readonly #log: NodeLog;
  readonly #failures = new Map<string, number>();

  constructor(plugin: string, log: NodeLog) {
    this.#plugin = plugin;
    this.#log = log;
  }

  /** Runs `call` for record `key` and propagates its error. Returns false once retries run out. */
  async attempt(key: string, call: () => Promise<unknown>): Promise<boolean> {
    const failures = this.#failures.get(key) ?? 0;
    this.#failures.set(key, failures + 1);
    const isExhausted = failures >= maxFailures;
    const [network, request] = key.split("/");
    if (isExhausted)
      this.#log.warn(
        { plugin: this.#plugin, network, request },
        `giving up on a plugin call after ${maxFailures} failures. Its allocations may have leaked`,
      );
    else await call();
    this.#failures.delete(key);
    return !isExhausted;
  }
}
