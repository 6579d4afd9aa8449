import { isWeftError } from "../index.ts";
import { MemoryStore } from "./memory-store.ts";
import type { Overlay, Writes } from "./overlay.ts";
import type { Transaction, TransactionOptions } from "./store.ts";

/** Size limits for one group commit, about 20 ms of work. */
const batchLimits = { transactions: 200, writes: 500 };

interface QueuedTransaction {
  /** Runs the transaction on `batch`, returning a callback that settles its promise. Never throws. */
  readonly run: (batch: Overlay) => () => void;
  readonly reject: (error: unknown) => void;
  /** Whether this transaction must be the first in its batch. */
  readonly isFirst: boolean;
  /** When it was queued; see {@link BatchingStore.now}. */
  readonly since: number;
}

/**
 * An in-memory store with pluggable persistence and group commit: transactions that arrive during a commit
 * are batched into the next one. This lets thousands of nodes write concurrently even though a commit takes
 * milliseconds.
 */
export abstract class BatchingStore extends MemoryStore {
  readonly #queue: QueuedTransaction[] = [];
  #isCommitting = false;

  /** Persists and applies writes. Returns false on a conflict, in which case the transactions are rerun. */
  protected abstract persist(writes: Writes): Promise<boolean>;

  /** Hook for loading other hosts' commits before a batch. An error fails the oldest transaction. */
  protected async catchUp(_since: number): Promise<void> {}

  /** Returns the timestamp to pass to {@link catchUp}. */
  protected now(): number {
    return 0;
  }

  protected override commit<T>(
    work: (transaction: Transaction) => T,
    options: TransactionOptions,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (batch: Overlay) => {
        try {
          const { result, writes } = this.run(work, batch);
          for (const [key, value] of writes) batch.set(key, value);
          return () => resolve(result);
        } catch (error) {
          return () => reject(error);
        }
      };
      this.#queue.push({ run, reject, isFirst: options.afterWatchers === true, since: this.now() });
      if (!this.#isCommitting) void this.#commitAll();
    });
  }

  async #commitAll(): Promise<void> {
    this.#isCommitting = true;
    for (let oldest = this.#queue[0]; oldest !== undefined; oldest = this.#queue[0]) {
      // Fix the batch size first, because transactions queued during catchUp() could miss newer remote
      // commits.
      const count = Math.min(this.#queue.length, batchLimits.transactions);
      try {
        await this.catchUp(oldest.since);
      } catch (error) {
        this.#queue.shift()?.reject(error);
        continue;
      }
      await this.#commitFirst(count);
    }
    this.#isCommitting = false;
  }

  /** Commits up to `count` queued transactions as one batch. */
  async #commitFirst(count: number): Promise<void> {
    const batch = this.overlay();
    const members = new Map<QueuedTransaction, () => void>();
    for (const waiting of this.#queue.slice(0, count)) {
      if (batch.writes.size >= batchLimits.writes || (waiting.isFirst && members.size > 0)) break;
      this.#queue.shift();
      const settle = waiting.run(batch);
      if (batch.writes.size === 0 && members.size === 0)
        settle(); // its result does not depend on this commit
      else members.set(waiting, settle);
    }
    try {
      if (batch.writes.size === 0 || (await this.persist(batch.writes)))
        for (const settle of members.values()) settle();
      else this.#queue.unshift(...members.keys());
    } catch (error) {
      // Deletions can succeed on a full disk, so retry each transaction on its own.
      if (isWeftError(error, "DISK_FULL") && members.size > 1)
        this.#queue.unshift(...Array.from(members.keys(), (waiting) => ({ ...waiting, isFirst: true })));
      else for (const { reject } of members.keys()) reject(error);
    }
  }
}
