let tick = 0;
let isScheduled = false;

/** Returns this thread's event loop iteration count. I/O callbacks in one iteration see the same value. */
export function currentTick(): number {
  if (!isScheduled) {
    isScheduled = true;
    // setImmediate() callbacks run after this iteration's I/O callbacks.
    setImmediate(() => {
      isScheduled = false;
      tick++;
    });
  }
  return tick;
}

/**
 * Limits the work per event loop iteration. It counts work units rather than time to keep runs deterministic.
 * Once the budget is spent, callers can wait for a later iteration and are resumed in FIFO order.
 */
export class TickBudget {
  readonly #perTick: number;
  readonly #waiting: (() => void)[] = [];
  #tick = -1;
  #remaining = 0;
  #scheduled = false;

  constructor(perTick: number) {
    this.#perTick = perTick;
  }

  /** Units left in this iteration. Zero or negative once the budget is spent. */
  get remaining(): number {
    const tick = currentTick();
    if (tick !== this.#tick) this.#remaining = this.#perTick;
    this.#tick = tick;
    return this.#remaining;
  }

  /** Charges `units` to this iteration's budget. The last charge may overdraw it. */
  use(units: number): void {
    this.#remaining -= units;
  }

  /** Calls `resume` once, in a later iteration that has budget available. */
  wait(resume: () => void): void {
    this.#waiting.push(resume);
    this.#schedule();
  }

  /** Runs `work` as soon as there is budget for it. `work` reports its cost via `spend`. */
  run<T>(work: (spend: (units: number) => void) => T): Promise<T> {
    const start = async () => work((units) => this.use(units));
    if (this.remaining > 0 && this.#waiting.length === 0) return start();
    return new Promise((resolve) => this.wait(() => resolve(start())));
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => this.#resumeWaiting());
  }

  /** A resumed caller that waits again goes to the back of the queue. */
  #resumeWaiting(): void {
    this.#scheduled = false;
    while (this.remaining > 0) {
      const resume = this.#waiting.shift();
      if (resume === undefined) return;
      resume();
    }
    if (this.#waiting.length > 0) this.#schedule();
  }
}
