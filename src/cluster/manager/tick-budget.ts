/**
 * Spreads work across event-loop iterations. One change can wake thousands of streams, which must not delay
 * heartbeats. The budget counts work units rather than time to keep runs deterministic.
 */
export class TickBudget {
  readonly #perTick: number;
  readonly #waiting: (() => void)[] = [];
  #spent = 0;
  #isResetScheduled = false;

  constructor(perTick: number) {
    this.#perTick = perTick;
  }

  /** Runs `work` now if budget remains, or queues it (FIFO). `work` reports its cost via `spend`. */
  run<T>(work: (spend: (amount: number) => void) => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => {
        try {
          resolve(work((amount) => this.#spend(amount)));
        } catch (error) {
          reject(error);
        }
      });
      this.#runWaiting();
    });
  }

  #runWaiting(): void {
    while (this.#spent < this.#perTick && this.#waiting.length > 0) this.#waiting.shift()?.();
  }

  #spend(amount: number): void {
    this.#spent += amount;
    if (this.#isResetScheduled) return;
    this.#isResetScheduled = true;
    setImmediate(() => {
      this.#isResetScheduled = false;
      this.#spent = 0;
      this.#runWaiting();
    });
  }
}
