import type { Timers } from "./environment.ts";

/** Per-second rate limiter for work triggered by messages from other nodes. */
export class RateLimit {
  readonly #timers: Timers;
  readonly #perSecond: number;
  #second = Number.NEGATIVE_INFINITY;
  #left = 0;

  constructor(timers: Timers, perSecond: number) {
    this.#timers = timers;
    this.#perSecond = perSecond;
  }

  /** Consumes one token. Returns false if none are left in the current second. */
  take(): boolean {
    const second = Math.floor(this.#timers.monotonic() / 1000);
    if (second !== this.#second) {
      this.#second = second;
      this.#left = this.#perSecond;
    }
    if (this.#left === 0) return false;
    this.#left--;
    return true;
  }
}
