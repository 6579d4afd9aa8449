import { setImmediate } from "node:timers/promises";
import { KeyedLock } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { clockToleranceMs } from "../scheduler/cluster-view.ts";
import { orchestrate } from "../scheduler/orchestrate.ts";
import { type DueSlots, TaskBoard } from "../scheduler/task-board.ts";
import { type BatchLimits, defaultBatchLimits, WorkQueue } from "../scheduler/work-queue.ts";
import type { ServiceDeps } from "./put-service.ts";
import { writeBoard } from "./write-board.ts";

/** Runs orchestration on the leader, from its election until {@link close}. */
export class Orchestrator {
  readonly #store: Store;
  readonly #deps: ServiceDeps;
  readonly #limits: BatchLimits;
  readonly #workQueue: WorkQueue;
  readonly #lock = new KeyedLock();
  #leadsSince: number;
  /** The offset between the wall clock and the monotonic clock. It changes when the wall clock jumps. */
  #clockOffset: number;
  /** Whether the work queue's timers predate a clock jump. */
  #hasStaleTimers = false;
  #isClosed = false;

  constructor(
    store: Store,
    deps: ServiceDeps,
    { slice = defaultBatchLimits, leadsSince = deps.clock.now() } = {},
  ) {
    this.#store = store;
    this.#deps = deps;
    this.#limits = slice;
    this.#workQueue = new WorkQueue(store, deps.index, slice);
    this.#leadsSince = leadsSince;
    this.#clockOffset = deps.clock.now() - deps.clock.monotonic();
  }

  close(): void {
    this.#isClosed = true;
    this.#workQueue.close();
  }

  /** Drains the work queue and returns the time of the next pass, in Unix ms. Propagates store errors. */
  reconcile(): Promise<number> {
    return this.#lock.run("decisions", async () => {
      let sinceYield = 0;
      for (;;) {
        const now = this.#readClock();
        if (this.#hasStaleTimers) this.#workQueue.queueAll();
        this.#hasStaleTimers = false;
        const next = this.#workQueue.nextDecision(now);
        if (next > now || this.#isClosed) return next;
        sinceYield += await this.#reconcileBatch();
        // A pass with no writes does no I/O, so yield to the event loop explicitly.
        if (sinceYield < this.#limits.slots) continue;
        sinceYield = 0;
        await setImmediate();
      }
    });
  }

  /** Returns the time in Unix ms. A clock jump restarts all timeouts, just as a leader change does. */
  #readClock(): number {
    const { clock } = this.#deps;
    const now = clock.now();
    const offset = now - clock.monotonic();
    if (Math.abs(offset - this.#clockOffset) > clockToleranceMs) {
      this.#clockOffset = offset;
      this.#leadsSince = now;
      this.#hasStaleTimers = true;
    }
    return now;
  }

  /** Reconciles one batch in a single transaction. Returns the number of slots processed. */
  async #reconcileBatch(): Promise<number> {
    const { newId, index } = this.#deps;
    let due: readonly DueSlots[] = [];
    try {
      const { slots } = await this.#store.transact(
        (transaction) => {
          this.#workQueue.requeue(due); // the transaction is retried if another manager commits first
          const facts = {
            now: this.#readClock(),
            newId,
            leadsSince: this.#leadsSince,
            maxSlots: this.#limits.slots,
          };
          due = this.#workQueue.take(facts.now);
          const board = new TaskBoard(transaction, index, due, facts);
          orchestrate(board);
          writeBoard(transaction, board, this.#deps);
          return board;
        },
        { afterWatchers: true },
      );
      for (const slot of slots) this.#workQueue.track(slot);
      return slots.length;
    } catch (error) {
      this.#workQueue.requeue(due);
      throw error;
    }
  }
}
