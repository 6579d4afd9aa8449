import type { NodeLog } from "../node/node-log.ts";

const mostFailures = 3;

/**
 * Gives up calls that a plugin fails at each time. Otherwise one such call would hold up all others for ever. A plugin that is away
 * uses up no repetition, because the leader finds it first.
 */
export class Repetitions {
  readonly #plugin: string;
  readonly #log: NodeLog;
  readonly #failures = new Map<string, number>();

  constructor(plugin: string, log: NodeLog) {
    this.#plugin = plugin;
    this.#log = log;
  }

  /** Makes a call about the record `key`, and throws its error. Returns false without a call if it has failed too often. */
  async attempt(key: string, call: () => Promise<unknown>): Promise<boolean> {
    const failures = this.#failures.get(key) ?? 0;
    this.#failures.set(key, failures + 1);
    const isGivenUp = failures >= mostFailures;
    const [network, request] = key.split("/");
    if (isGivenUp)
      this.#log.warn(
        { plugin: this.#plugin, network, request },
        `a plugin has failed ${mostFailures} times at one call, and may keep what it has given`,
      );
    else await call();
    this.#failures.delete(key);
    return !isGivenUp;
  }
}
