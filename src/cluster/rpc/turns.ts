import { KeyedLock, WeftError } from "../../core/index.ts";

/** The most requests of a holder that wait or run. A node has as many connections, so only one that hangs up early has more. */
const maxRequests = 64;

/**
 * Lets a manager work on one request of each holder of a quota at a time. So a node has one place in the store's queue and one
 * signature under way, whatever its requests cost, and the requests of others get in between.
 */
export class Turns {
  readonly #lock = new KeyedLock();
  readonly #counts = new Map<string, number>();

  /** Runs `work` when the holder's earlier requests have ended. Throws QUOTA_EXCEEDED if too many of them wait. */
  async run<T>(holder: string, work: () => Promise<T>): Promise<T> {
    if (this.#countOf(holder) >= maxRequests)
      throw new WeftError(
        "QUOTA_EXCEEDED",
        `this node already has ${maxRequests} pending requests. Try again later`,
      );
    this.#counts.set(holder, this.#countOf(holder) + 1);
    try {
      return await this.#lock.run(holder, work);
    } finally {
      if (this.#countOf(holder) === 1) this.#counts.delete(holder);
      else this.#counts.set(holder, this.#countOf(holder) - 1);
    }
  }

  #countOf(holder: string): number {
    return this.#counts.get(holder) ?? 0;
  }
}
