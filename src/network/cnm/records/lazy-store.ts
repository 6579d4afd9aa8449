import { type Clock, isWeftError, type Unsubscribe, WeftError } from "../../../core/index.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreValue,
  Transaction,
} from "../../../core/store/index.ts";

/** How long a deferred write waits to piggyback on another transaction. */
const delayMs = 200;
/** Maximum backoff before a failed write is retried. */
const maxDelayMs = 10_000;

type Write = (transaction: Transaction) => void;

/**
 * A store that supports deferred, fire-and-forget writes. They piggyback on the next transaction, ahead of
 * its own writes, which saves a commit. If no transaction comes along, they are flushed after a delay.
 */
export class LazyStore implements Store {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  #pending = new Set<Write>();
  #timer: AbortController | undefined;
  #delayMs = delayMs;
  #failing = false;

  /**
   * `onError` is called when a deferred write fails, once per run of consecutive failures. Failed writes are
   * retried with the next transaction or after a backoff. If the write callback itself throws, retrying won't
   * help, so it is reported and dropped.
   */
  constructor(store: Store, clock: Clock, onError: (error: unknown) => void) {
    this.#store = store;
    this.#clock = clock;
    this.#onError = onError;
  }

  get revision(): number {
    return this.#store.revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    return this.#store.get(key);
  }

  range(prefix: string): Iterable<StoreEntry> {
    return this.#store.range(prefix);
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    return this.#store.watch(prefix, listener);
  }

  /** Like {@link Store.transact}, but also commits deferred writes. They are requeued on failure. */
  async transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    const noneDeferred = this.#pending.size === 0;
    try {
      return await this.#withDeferred(work);
    } catch (error) {
      if (noneDeferred || !isWeftError(error, "DISK_FULL")) throw error;
      // Deletions still work on a full disk, so don't let deferred inserts block them.
      return this.#store.transact(work);
    }
  }

  async #withDeferred<T>(work: (transaction: Transaction) => T): Promise<T> {
    const batch = [...this.#pending];
    this.#pending.clear();
    const failed = new Map<Write, unknown>();
    try {
      const result = await this.#store.transact((transaction) => {
        writeAll(transaction, batch, failed);
        return work(transaction);
      });
      this.#delayMs = delayMs;
      this.#failing = false;
      return result;
    } catch (error) {
      this.#pending = new Set([...batch.filter((write) => !failed.has(write)), ...this.#pending]);
      for (const cause of failed.values()) this.#onError(cause);
      if (failed.size > 0) return this.#withDeferred(work);
      this.#startTimer();
      throw error;
    }
  }

  /** Flushes deferred writes, then backs up the store. Throws FEATURE_MISSING for an in-memory store. */
  async backup(file: string): Promise<void> {
    await this.flush().catch(() => {}); // a backup to another disk must also work when this disk is full
    if (this.#store.backup === undefined)
      throw new WeftError("FEATURE_MISSING", "cannot back up an in-memory store");
    await this.#store.backup(file);
  }

  /**
   * Queues a write for a later transaction. A crash can lose it, so use this only for work that a restart can
   * redo. The callback must read current values when it runs, because on a full disk, newer transactions may
   * commit first. Queuing the same callback again has no effect until it has run.
   */
  transactLater(write: Write): void {
    this.#pending.add(write);
    this.#startTimer();
  }

  /** Commits all deferred writes. Resolves once they are durable. */
  async flush(): Promise<void> {
    if (this.#pending.size > 0) await this.#withDeferred(() => {});
  }

  /** Flushes and closes the store. Deferred writes that fail are reported and lost, as in a crash. */
  async close(): Promise<void> {
    await this.flush().catch((error: unknown) => this.#failed(error));
    this.#pending.clear();
    this.#timer?.abort();
    await this.#store.close();
  }

  #startTimer(): void {
    if (this.#timer !== undefined || this.#pending.size === 0) return;
    const timer = new AbortController();
    this.#timer = timer;
    this.#clock.sleep(this.#delayMs, timer.signal).then(
      () => {
        this.#timer = undefined;
        this.flush().catch((error: unknown) => this.#failed(error));
      },
      () => {}, // closed
    );
  }

  #failed(error: unknown): void {
    const reported = this.#failing;
    this.#failing = true;
    this.#delayMs = Math.min(this.#delayMs * 2, maxDelayMs);
    if (!reported) this.#onError(error);
  }
}

/** Runs all writes and collects errors in `failed`. Throws if any failed, to abort the transaction. */
function writeAll(transaction: Transaction, writes: readonly Write[], failed: Map<Write, unknown>): void {
  for (const write of writes) {
    try {
      write(transaction);
    } catch (error) {
      if (isWeftError(error, "STORE")) throw error; // a store read error, not a bad write
      failed.set(write, error);
    }
  }
  if (failed.size > 0) throw new WeftError("INTERNAL", "a deferred write failed");
}
