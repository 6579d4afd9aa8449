import { type Clock, isWeftError, type Unsubscribe, WeftError } from "../../core/index.ts";
import type { Store, StoreChange, StoreEntry, StoreKey, StoreValue, Transaction } from "../../store/index.ts";

/** How long a deferred write waits for a transaction to join, in ms. */
const delayMs = 200;
/** The longest delay before a failed write is retried, in ms. */
const maxDelayMs = 10_000;

type Write = (transaction: Transaction) => void;

/**
 * A store with deferred writes, which no caller waits for. They are written in the next transaction, before its own
 * writes, and so need no commit of their own. Without a transaction they are written after a delay.
 */
export class LazyStore implements Store {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  #pending: Write[] = [];
  #timer: AbortController | undefined;
  #delayMs = delayMs;
  #failing = false;

  /**
   * `onError` is called when a deferred write fails, but only for the first of several failures in a row. Failed writes
   * are retried with the next transaction, or after an increasing delay. A write that throws by itself would throw
   * again, so it is reported and dropped.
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

  /** Like {@link Store.transact}, but also writes the deferred writes. If the transaction fails, they stay deferred. */
  async transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    const isAlone = this.#pending.length === 0;
    try {
      return await this.#withDeferred(work);
    } catch (error) {
      if (isAlone || !isWeftError(error, "DISK_FULL")) throw error;
      // A full disk still takes deletions. Deferred additions must not hinder them.
      return this.#store.transact(work);
    }
  }

  async #withDeferred<T>(work: (transaction: Transaction) => T): Promise<T> {
    const taken = this.#pending;
    this.#pending = [];
    const faulty = new Map<Write, unknown>();
    try {
      const result = await this.#store.transact((transaction) => {
        writeAll(transaction, taken, faulty);
        return work(transaction);
      });
      this.#delayMs = delayMs;
      this.#failing = false;
      return result;
    } catch (error) {
      this.#pending = [...taken.filter((write) => !faulty.has(write)), ...this.#pending];
      for (const fault of faulty.values()) this.#onError(fault);
      if (faulty.size > 0) return this.#withDeferred(work);
      this.#startTimer();
      throw error;
    }
  }

  /**
   * Like {@link Store.backup}, but first tries to write the deferred writes. Throws FEATURE_MISSING if the store cannot
   * be backed up.
   */
  async backup(file: string): Promise<void> {
    await this.flush().catch(() => {}); // a backup to another disk must also work when this disk is full
    if (this.#store.backup === undefined)
      throw new WeftError(
        "FEATURE_MISSING",
        "this controller's store is in memory: there is nothing to back up",
      );
    await this.#store.backup(file);
  }

  /**
   * Defers a write. A crash can lose it, so it must only save work that a restart can repeat. On a full disk, later transactions can
   * overtake it, so it must not write a value that may be out of date by then.
   */
  transactLater(write: Write): void {
    this.#pending.push(write);
    this.#startTimer();
  }

  /** Writes the deferred writes. Resolves when they are durable. */
  async flush(): Promise<void> {
    if (this.#pending.length > 0) await this.#withDeferred(() => {});
  }

  /** Deferred writes that the store refuses are reported and lost, as in a crash. */
  async close(): Promise<void> {
    await this.flush().catch((error: unknown) => this.#failed(error));
    this.#pending = [];
    this.#timer?.abort();
    await this.#store.close();
  }

  #startTimer(): void {
    if (this.#timer !== undefined || this.#pending.length === 0) return;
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

/** Runs all writes, and adds those that throw by themselves to `faulty`. Then it throws too, because they may have written a part. */
function writeAll(transaction: Transaction, writes: readonly Write[], faulty: Map<Write, unknown>): void {
  for (const write of writes) {
    try {
      write(transaction);
    } catch (error) {
      if (isWeftError(error, "STORE")) throw error; // the store cannot be read, which is not the write's fault
      faulty.set(write, error);
    }
  }
  if (faulty.size > 0) throw new WeftError("INTERNAL", "a deferred write has failed");
}
