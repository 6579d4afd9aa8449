import type { Id, IpAddress } from "../../../core/index.ts";

/**
 * Tracks dead tasks' addresses while their conntrack entries are being flushed. A new task that reuses one
 * gets no traffic until then, or its flows would be flushed too. Not persisted, since no flush outlives the
 * process.
 */
export class StaleFlows {
  /** Pending flushes by service and address. Tasks reusing an address can die in quick succession. */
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
