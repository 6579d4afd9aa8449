import type { Clock } from "../../core/index.ts";

/** How many holders a quota remembers before it forgets those that have their whole share again. */
const sweepAt = 10_000;

/** A token bucket for each holder, such as a node or an address (RFC 2697 §3). */
export class Quota {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #msPerToken: number;
  readonly #burstMs: number;
  /** When each holder's bucket is full again, in ms of the monotonic clock. */
  readonly #full = new Map<string, number>();

  constructor(
    clock: Pick<Clock, "monotonic">,
    { perSecond, burst }: { readonly perSecond: number; readonly burst: number },
  ) {
    this.#clock = clock;
    this.#msPerToken = 1000 / perSecond;
    this.#burstMs = burst * this.#msPerToken;
  }

  /** Takes one token. Returns false if the holder has none left. */
  take(holder: string): boolean {
    return this.reserve(holder, 1, 0) !== undefined;
  }

  /** Takes tokens for work that is done already. The holder may be in debt afterwards. */
  charge(holder: string, tokens: number): void {
    this.reserve(holder, tokens, Number.POSITIVE_INFINITY);
  }

  /**
   * Takes tokens, and returns how long the holder has to wait for them, in ms. Takes none and returns
   * undefined if that is more than `maxWaitMs`.
   */
  reserve(holder: string, tokens: number, maxWaitMs: number): number | undefined {
    const now = this.#clock.monotonic();
    const full = Math.max(now, this.#full.get(holder) ?? now) + tokens * this.#msPerToken;
    const waitMs = Math.max(0, full - now - this.#burstMs);
    if (waitMs > maxWaitMs) return undefined;
    if (this.#full.size >= sweepAt && !this.#full.has(holder))
      for (const [other, time] of this.#full) if (time <= now) this.#full.delete(other);
    this.#full.set(holder, full);
    return waitMs;
  }
}

/** Token cost of signing a certificate or reading all records. */
export const heavyTokens = 20;
