import { isWeftError } from "../core/index.ts";
import { MemoryStore } from "./memory-store.ts";
import type { Overlay, Writes } from "./overlay.ts";
import type { Transaction, TransactionOptions } from "./store.ts";

/** A commit takes no further transaction when it has so many of them, or so many writes. That is about 20 ms of work. */
const batchLimits = { transactions: 200, writes: 500 };

/** A transaction that waits for its commit. */
interface Waiting {
  /** Runs the function, and adds its writes to `batch`. Returns what tells the caller of the result. Never throws. */
  readonly run: (batch: Overlay) => () => void;
  readonly reject: (error: unknown) => void;
  /** Whether no other transaction may come before it in its commit. */
  readonly isFirst: boolean;
  /** When it began to wait; see {@link BatchingStore.now}. */
  readonly since: number;
}

/**
 * A store that has all entries in memory, and makes them durable elsewhere. The transactions that come during one commit share the
 * next one (group commit). So thousands of nodes can report at once, although a commit takes milliseconds.
 */
export abstract class BatchingStore extends MemoryStore {
  readonly #queue: Waiting[] = [];
  #isCommitting = false;

  /** Makes writes durable, and applies them. Returns false if the entries have changed meanwhile; the transactions then run again. */
  protected abstract persist(writes: Writes): Promise<boolean>;

  /** Brings the entries up to date for a transaction that has waited since a time of {@link now}. An error ends that transaction. */
  protected async catchUp(_since: number): Promise<void> {}

  /** Returns the time for {@link catchUp}. */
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
      // A transaction that comes later has to see the commits that other hosts make meanwhile.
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

  /** Commits up to `count` transactions of the queue together. */
  async #commitFirst(count: number): Promise<void> {
    const batch = this.overlay();
    const members = new Map<Waiting, () => void>();
    for (const waiting of this.#queue.slice(0, count)) {
      if (batch.writes.size >= batchLimits.writes || (waiting.isFirst && members.size > 0)) break;
      this.#queue.shift();
      const tell = waiting.run(batch);
      if (batch.writes.size === 0 && members.size === 0)
        tell(); // its result does not depend on this commit
      else members.set(waiting, tell);
    }
    try {
      if (batch.writes.size === 0 || (await this.persist(batch.writes)))
        for (const tell of members.values()) tell();
      else this.#queue.unshift(...members.keys());
    } catch (error) {
      // A full disk still takes deletions. The additions of other transactions must not hinder them.
      if (isWeftError(error, "DISK_FULL") && members.size > 1)
        this.#queue.unshift(...Array.from(members.keys(), (waiting) => ({ ...waiting, isFirst: true })));
      else for (const { reject } of members.keys()) reject(error);
    }
  }
}
