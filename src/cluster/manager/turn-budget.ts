/**
 * Spreads work over the turns of the event loop. A change may wake the streams of thousands of nodes at once, and heartbeats must not wait
 * for all of them. The budget is a count, not a time, so that runs are repeatable.
 */
export class TurnBudget {
  readonly #perTurn: number;
  readonly #waiting: (() => void)[] = [];
  #spent = 0;
  #isNextTurnPlanned = false;

  constructor(perTurn: number) {
    this.#perTurn = perTurn;
  }

  /** Runs `work` at once if this turn has budget left, and otherwise after the work that has waited longer. `work` says what it spends. */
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
    while (this.#spent < this.#perTurn && this.#waiting.length > 0) this.#waiting.shift()?.();
  }

  #spend(amount: number): void {
    this.#spent += amount;
    if (this.#isNextTurnPlanned) return;
    this.#isNextTurnPlanned = true;
    setImmediate(() => {
      this.#isNextTurnPlanned = false;
      this.#spent = 0;
      this.#runWaiting();
    });
  }
}
