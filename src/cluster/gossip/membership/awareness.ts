/**
 * Score of this node's own health; 0 is best. A node that receives answers late is probably slow itself, so it gives
 * other members more time before it suspects them. Lifeguard calls this local health (arXiv:1707.00788; memberlist:
 * awareness.go).
 */
export class Awareness {
  readonly #limit: number;
  #score = 0;

  /** `limit` is one more than the worst score. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  get score(): number {
    return this.#score;
  }

  /** Adds `delta` to the score. A negative value improves the health. */
  apply(delta: number): void {
    this.#score = Math.min(this.#limit - 1, Math.max(0, this.#score + delta));
  }

  /** Returns `interval` ms for a healthy node, and up to `limit` times as much for an unhealthy one. */
  scale(interval: number): number {
    return interval * (this.#score + 1);
  }
}
