import { setImmediate } from "node:timers/promises";
import { maxMessageLength } from "../../cluster/index.ts";
import { compact, deepEqual, type Id, KeyedLock, messageOf } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { blockedTable, readableService } from "../model/blocked.ts";
import { latestRebalance, rebalanceKey, rebalanceTable } from "../model/rebalance.ts";
import { clockToleranceMs } from "../scheduler/cluster-view.ts";
import { orchestrate } from "../scheduler/orchestrate.ts";
import { withoutService } from "../scheduler/rebalance.ts";
import { type DueSlots, TaskBoard } from "../scheduler/task-board.ts";
import { type BatchLimits, defaultBatchLimits, WorkQueue } from "../scheduler/work-queue.ts";
import type { ServiceDeps } from "./put-service.ts";
import { writeBoard } from "./write-board.ts";

/** The delay before a blocked service is retried, in ms. It doubles with each failure. */
const backoff = { delayMs: 1000, maxDelayMs: 30_000 };

/**
 * Runs orchestration on the leader, from its election until {@link close}.
 *
 * A pass that throws writes nothing, and its services are retried one at a time. One that also fails on its own is
 * *blocked*: its tasks stay as they are until a retry succeeds.
 */
export class Orchestrator {
  readonly #store: Store;
  readonly #deps: ServiceDeps;
  readonly #limits: BatchLimits;
  readonly #workQueue: WorkQueue;
  readonly #lock = new KeyedLock();
  readonly #blocked = new Map<Id, { readonly error: unknown; readonly delayMs: number }>();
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

  /** The latest error of each blocked service. */
  get errors(): readonly unknown[] {
    return Array.from(this.#blocked.values(), ({ error }) => error);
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
    let isDeciding = false; // a failed commit is no service's fault
    const completed = () => due.filter(({ isComplete }) => isComplete).map(({ service }) => service);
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
          isDeciding = true;
          const board = new TaskBoard(transaction, index, due, facts);
          orchestrate(board);
          writeBoard(transaction, board, this.#deps);
          for (const service of completed()) blockedTable.delete(transaction, service);
          isDeciding = false;
          return board;
        },
        { afterWatchers: true },
      );
      for (const slot of slots) this.#workQueue.track(slot);
      for (const service of completed()) {
        this.#blocked.delete(service);
        this.#workQueue.rejoin(service);
      }
      return slots.length;
    } catch (error) {
      this.#workQueue.requeue(due);
      if (!isDeciding || due[0] === undefined) throw error;
      if (due.length === 1) await this.#block(due[0].service, error);
      else for (const { service } of due) this.#workQueue.isolate(service, 0);
      return due.flatMap(({ keys }) => keys).length;
    }
  }

  /** Postpones a service's next pass, and stores the reason so that every manager can show it. */
  async #block(service: Id, error: unknown): Promise<void> {
    const previous = this.#blocked.get(service);
    const delayMs = previous ? Math.min(2 * previous.delayMs, backoff.maxDelayMs) : backoff.delayMs;
    this.#blocked.set(service, { error, delayMs });
    this.#workQueue.isolate(service, this.#readClock() + delayMs);
    const message = `scheduling failed and will be retried: ${messageOf(error)}`.slice(0, maxMessageLength);
    const blocked = compact({ message, version: readableService(this.#store, service)?.version });
    await this.#store.transact((transaction) => {
      if (!deepEqual(blocked, blockedTable.get(transaction, service)))
        blockedTable.put(transaction, service, blocked);
      const rebalance = withoutService(latestRebalance(transaction), service, message);
      if (!deepEqual(rebalance, latestRebalance(transaction)))
        rebalanceTable.put(transaction, rebalanceKey, rebalance);
    });
  }
}
