import type { Random } from "../../core/index.ts";
import type { Timers } from "./environment.ts";
import { randomFraction } from "./random.ts";

/** Timers that are canceled together, so that a closed node does not keep the process alive. */
export class TimerGroup implements Timers {
  readonly #timers: Timers;
  readonly #pending = new Set<() => void>();
  #isClosed = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  monotonic(): number {
    return this.#timers.monotonic();
  }

  after(delay: number, task: () => void): () => void {
    if (this.#isClosed) return () => {};
    const cancelTimer = this.#timers.after(delay, () => {
      this.#pending.delete(cancel);
      task();
    });
    const cancel = () => {
      this.#pending.delete(cancel);
      cancelTimer();
    };
    this.#pending.add(cancel);
    return cancel;
  }

  /**
   * Runs `task` every `interval()` ms. The first run is delayed by a random fraction of the interval, so that
   * nodes started together don't run in lockstep.
   */
  every(random: Random, interval: () => number, task: () => void): void {
    const schedule = (delay: number) => {
      this.after(delay, () => {
        schedule(interval());
        task();
      });
    };
    schedule(randomFraction(random) * interval());
  }

  /** Resolves with true as soon as one attempt does, and with false once all have failed or time is up. */
  anySucceeds(timeoutMs: number, attempts: readonly Promise<boolean>[]): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const cancel = this.after(timeoutMs, () => resolve(false));
      const finish = (result: boolean) => {
        cancel();
        resolve(result);
      };
      const watched = attempts.map(async (attempt) => {
        if (await attempt) finish(true);
      });
      Promise.all(watched).then(() => finish(false), reject);
    });
  }

  /** Cancels all pending timers. Timers scheduled afterward never fire. */
  close(): void {
    this.#isClosed = true;
    for (const cancel of [...this.#pending]) cancel();
  }
}
