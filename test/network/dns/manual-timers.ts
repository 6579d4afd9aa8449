import type { StartTimer } from "../../../src/core/index.ts";

interface ManualTimer {
  left: number;
  readonly ms: number;
  readonly fire: () => void;
}

/** Fake timers and a fake clock, advanced manually by the test. */
export class ManualTimers {
  readonly #running = new Set<ManualTimer>();
  #now = 0;

  readonly start: StartTimer = (ms, fire) => {
    const timer = { left: ms, ms, fire };
    this.#running.add(timer);
    return {
      refresh: () => {
        timer.left = ms;
      },
      stop: () => void this.#running.delete(timer),
    };
  };

  get running(): number {
    return this.#running.size;
  }

  /** Returns the current time in ms, starting from 0. */
  readonly now = (): number => this.#now;

  /** Advances the clock by `ms`, firing due timers in order. */
  advance(ms: number): void {
    let left = ms;
    for (;;) {
      const [next] = [...this.#running].sort((a, b) => a.left - b.left);
      if (next === undefined || next.left > left) break;
      left -= next.left;
      this.#pass(next.left);
      this.#running.delete(next);
      next.fire();
    }
    this.#pass(left);
  }

  #pass(ms: number): void {
    this.#now += ms;
    for (const timer of this.#running) timer.left -= ms;
  }
}
