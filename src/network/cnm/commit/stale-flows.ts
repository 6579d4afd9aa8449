import type { Id, IpAddress } from "../../../core/index.ts";

/**
 * Tracks the addresses of dead tasks while their conntrack entries are being flushed. A new task that reuses
 * one of these addresses gets no traffic until the flush ends, because the flush would break the new task's
 * connections too. This state is kept in memory only, since no flush outlives the process.
 */
export class StaleFlows {
  /** Number of pending flushes per service and address. Flushes can overlap if an address is reused. */
  readonly #deletions = new Map<string, number>();

  has(service: Id, address: IpAddress): boolean {
    return this.#deletions.has(`${service} ${address}`);
  }

  /** Registers a pending flush. Returns a function to call when it completes. */
  add(service: Id, address: IpAddress): () => void {
    const key = `${service} ${address}`;
    this.#deletions.set(key, (this.#deletions.get(key) ?? 0) + 1);
    return () => {
      const left = (this.#deletions.get(key) ?? 0) - 1;
      if (left > 0) this.#deletions.set(key, left);
      else this.#deletions.delete(key);
    };
  }
}
