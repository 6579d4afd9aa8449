import type { Id, IpAddress } from "../../core/index.ts";

/**
 * The addresses of dead tasks whose flows the kernel still deletes. A new task with such an address gets no connections yet, because
 * its flows would be deleted too. This is not recorded, because no deletion outlives the process.
 */
export class StaleFlows {
  /** The number of deletions that have not ended, by service and address. Tasks with one address can die in quick succession. */
  readonly #deletions = new Map<string, number>();

  has(service: Id, address: IpAddress): boolean {
    return this.#deletions.has(`${service} ${address}`);
  }

  /** Notes that a deletion begins. Returns the function that notes its end. */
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
