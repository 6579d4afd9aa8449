import type { Timers } from "../environment.ts";

/** After so much work, in ms, comes a break of so many. */
const workMs = 100;
const breakMs = 5;

/**
 * Runs work in its order, with breaks in which the event loop turns. A member can hold back the last byte of many costly messages, and
 * send all these bytes at once.
 */
export class Breaks {
  readonly #timers: Pick<Timers, "monotonic" | "after">;
  /** The work that waits for the end of a break. Undefined if there is no break. */
  #waiting: (() => void)[] | undefined;
  #workedMs = 0;

  constructor(timers: Pick<Timers, "monotonic" | "after">) {
    this.#timers = timers;
  }

  /** Runs `work` at once, or after the break. */
  run(work: () => void): void {
    if (this.#waiting !== undefined) return void this.#waiting.push(work);
    const began = this.#timers.monotonic();
    work();
    this.#workedMs += this.#timers.monotonic() - began;
    if (this.#workedMs < workMs) return;
    const waiting: (() => void)[] = [];
    this.#waiting = waiting;
    this.#timers.after(breakMs, () => {
      this.#waiting = undefined;
      this.#workedMs = 0;
      for (const next of waiting) this.run(next);
    });
  }
}
