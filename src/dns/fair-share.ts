/**
 * Shares a fixed number of slots among clients. A client may take a slot only while it holds fewer than
 * remain free. One client therefore gets at most half the slots, two greedy clients get a third each, and
 * there is room left for a newcomer. This is the dynamic threshold algorithm for shared switch buffers, with
 * a factor of 1 (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches",
 * IEEE/ACM Transactions on Networking, 1998).
 */
export class FairShare<Claimant> {
  readonly #places: number;
  readonly #taken = new Map<Claimant, number>();
  #total = 0;

  constructor(places: number) {
    this.#places = places;
  }

  /** The number of slots in use. */
  get taken(): number {
    return this.#total;
  }

  /** The number of free slots. */
  get left(): number {
    return this.#places - this.#total;
  }

  /** Returns the number of slots that `claimant` holds. */
  takenBy(claimant: Claimant): number {
    return this.#taken.get(claimant) ?? 0;
  }

  /** Acquires a slot. Returns false if `claimant` already holds as many slots as remain free. */
  take(claimant: Claimant): boolean {
    const own = this.takenBy(claimant);
    if (own >= this.left) return false;
    this.#taken.set(claimant, own + 1);
    this.#total++;
    return true;
  }

  /** Releases one slot. A no-op if `claimant` holds none. */
  release(claimant: Claimant): void {
    const own = this.takenBy(claimant);
    if (own === 0) return;
    if (own === 1) this.#taken.delete(claimant);
    else this.#taken.set(claimant, own - 1);
    this.#total--;
  }
}
