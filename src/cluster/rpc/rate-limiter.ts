import type { Clock } from "../../core/index.ts";

/** Full buckets are discarded once there are this many keys. */
const sweepAt = 10_000;

/** Keeps one token bucket per key, such as a node ID (RFC 2697 §3). */
export class RateLimiter {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #msPerToken: number;
  readonly #burstMs: number;
  /** When each bucket will be full again, in monotonic ms. */
  readonly #fullAt = new Map<string, number>();

  constructor(
    clock: Pick<Clock, "monotonic">,
    { perSecond, burst }: { readonly perSecond: number; readonly burst: number },
  ) {
    this.#clock = clock;
    this.#msPerToken = 1000 / perSecond;
    this.#burstMs = burst * this.#msPerToken;
  }

  /** Takes tokens if the bucket has enough, and returns whether it did. */
  take(key: string, tokens = 1): boolean {
    return this.reserve(key, tokens, 0) !== undefined;
  }

  /**
   * Reserves tokens and returns how long to wait for them, in ms. If that would exceed `maxWaitMs`, reserves
   * nothing and returns undefined.
   */
  reserve(key: string, tokens: number, maxWaitMs: number): number | undefined {
    const now = this.#clock.monotonic();
    const fullAt = Math.max(now, this.#fullAt.get(key) ?? now) + tokens * this.#msPerToken;
    const waitMs = Math.max(0, fullAt - now - this.#burstMs);
    if (waitMs > maxWaitMs) return undefined;
    if (this.#fullAt.size >= sweepAt && !this.#fullAt.has(key))
      for (const [other, time] of this.#fullAt) if (time <= now) this.#fullAt.delete(other);
    this.#fullAt.set(key, fullAt);
    return waitMs;
  }
}
