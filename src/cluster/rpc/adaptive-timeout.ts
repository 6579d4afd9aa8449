/** A timeout that grows while a peer is slow and shrinks again as it recovers. All times are in ms. */
export class AdaptiveTimeout {
  readonly #minMs: number;
  readonly #maxMs: number;
  #ms: number;

  constructor(minMs: number, maxMs: number) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
    this.#ms = minMs;
  }

  get ms(): number {
    return this.#ms;
  }

  /** Records how long a call took to complete or time out. The next call gets at least twice as long. */
  observe(elapsedMs: number): void {
    this.#ms = Math.min(this.#maxMs, Math.max(this.#minMs, 2 * elapsedMs, 0.9 * this.#ms));
  }
}
