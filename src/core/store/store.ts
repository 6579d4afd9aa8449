import type { Unsubscribe } from "../index.ts";

/** A slash-separated path such as `networks/<id>`: up to 1,500 printable ASCII bytes, sorted bytewise. */
export type StoreKey = string;

/** Any JSON-serializable value. Values read from the store may be shared, so do not mutate them. */
export type StoreValue = unknown;

/** A key and its value. @experimental */
export interface StoreEntry {
  readonly key: StoreKey;
  readonly value: StoreValue;
}

/** A changed key and its new value, which is undefined if the key was deleted. */
export interface StoreWrite {
  readonly key: StoreKey;
  readonly value: StoreValue | undefined;
}

/** The changes in one commit, delivered to watchers once it is durable. */
export interface StoreChange {
  /** The store's revision after the commit. */
  readonly revision: number;
  readonly writes: readonly StoreWrite[];
}

/** A consistent view of the store. @experimental */
export interface StoreReader {
  get(key: StoreKey): StoreValue | undefined;
  /** Returns all entries whose keys begin with `prefix`, in key order. */
  range(prefix: string): Iterable<StoreEntry>;
}

/**
 * A read-write view that sees its own writes. Invalid once the transaction callback returns.
 * @experimental
 */
export interface Transaction extends StoreReader {
  put(key: StoreKey, value: StoreValue): void;
  /** Deletes `key`. Returns false if it did not exist. */
  delete(key: StoreKey): boolean;
}

export interface TransactionOptions {
  /** Run only after watchers have seen all earlier commits, so the callback can rely on derived state. */
  readonly afterWatchers?: boolean;
}

/**
 * A transactional key-value store.
 *
 * Reads reflect every commit that has resolved, and may reflect a newer one that is already durable. They
 * never see a partial commit. Transactions are atomic and serializable, and are durable (synced to disk or
 * accepted by a quorum) before {@link Store.transact} resolves.
 *
 * Invalid keys and non-JSON values throw INTERNAL. I/O failures and use after close throw STORE.
 */
export interface Store extends StoreReader {
  /** A persistent count of non-empty commits. Concurrent transactions may share one commit. */
  readonly revision: number;
  /** Returns up to `limit` entries whose keys start with `prefix`, in key order. */
  range(prefix: string, limit?: number): Iterable<StoreEntry>;
  /**
   * Runs `work` in a transaction and commits its writes. If `work` throws, nothing is written and the promise
   * rejects with that error. `work` must be synchronous and use only the transaction. It may run more than
   * once, because a distributed store retries on conflict.
   */
  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T>;
  /**
   * Calls `listener` with the changes under `prefix` for each subsequent commit, in revision order and before
   * the commit's promise resolves. No commit is skipped, but the first one may already have been visible to
   * reads before this call.
   */
  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe;
  /**
   * Durably writes a snapshot to a new file (mode 0600) without blocking commits. Throws FILE_EXISTS,
   * DISK_FULL or STORE, leaving no partial file. Not implemented by in-memory stores.
   */
  backup?(file: string): Promise<void>;
  /** Deletes the copy from before the last migration, which may hold secrets that have been erased since. */
  eraseMigrationCopy?(): void;
  /** Waits for the commits in progress, then closes files and connections. */
  close(): Promise<void>;
}
