/**
 * Shares a fixed number of slots among clients. A client may take a slot only while it holds fewer than
 * remain free. One client therefore gets at most half the slots, two greedy clients get a third each, and
 * there is room left for a newcomer. This is the dynamic threshold algorithm for shared switch buffers, with
 * a factor of 1 (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches",
 * IEEE/ACM Transactions on Networking, 1998).
 */
export class FairShare<Client> {
  readonly #slots: number;
  readonly #taken = new Map<Client, number>();
  #total = 0;

  constructor(slots: number) {
    this.#slots = slots;
  }

  get free(): number {
    return this.#slots - this.#total;
  }

  takenBy(client: Client): number {
    return this.#taken.get(client) ?? 0;
  }

  /** Acquires a slot. Returns false if `client` already holds as many slots as remain free. */
  take(client: Client): boolean {
    const count = this.takenBy(client);
    if (count >= this.free) return false;
    this.#taken.set(client, count + 1);
    this.#total++;
    return true;
  }

  /** Releases one slot. A no-op if `client` holds none. */
  release(client: Client): void {
    const count = this.takenBy(client);
    if (count === 0) return;
    if (count === 1) this.#taken.delete(client);
    else this.#taken.set(client, count - 1);
    this.#total--;
  }
}
