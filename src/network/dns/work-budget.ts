import type { Reply } from "./responder.ts";

/** Answering a query costs one unit of work, plus one unit for each full 512 bytes of the answer. */
const bytesPerUnit = 512;
/** Default budget: about 0.5 ms of work. */
const unitsPerTick = 128;
/** Cost of a forwarded query, which has to enter a network namespace and open sockets. */
const forwardingUnits = 16;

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

/** Returns the cost of a reply in work units. A short, locally resolved answer costs 1. */
export function costOf(reply: Reply | Promise<Reply>): number {
  if (reply instanceof Promise) return forwardingUnits;
  return 1 + Math.floor((reply?.length ?? 0) / bytesPerUnit);
}

/**
 * Limits one sandbox's work per event loop iteration, so that a query flood can't starve other sandboxes.
 * Once the budget is spent, callers can wait for a later iteration and are resumed in FIFO order.
 */
export class WorkBudget {
  readonly #perTick: number;
  readonly #waiting: (() => void)[] = [];
  #tick = -1;
  #remaining = 0;
  #scheduled = false;

  /** `perTick` is the budget per event loop iteration, in {@link costOf} units. */
  constructor(perTick = unitsPerTick) {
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
