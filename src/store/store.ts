import type { Unsubscribe } from "../core/index.ts";

/**
 * A key: path segments joined by `/`, such as `networks/<id>`. It has at most 500 printable ASCII characters. Entries
 * are ordered by the bytes of their keys.
 */
export type StoreKey = string;

/**
 * The value of a key: anything that JSON can represent. Do not change a value that you have read, because it may be
 * shared.
 */
export type StoreValue = unknown;

/** A key with its value. */
export interface StoreEntry {
  readonly key: StoreKey;
  readonly value: StoreValue;
}

/** A key that a commit changed, with its new value. The value is undefined if the key was deleted. */
export interface StoreWrite {
  readonly key: StoreKey;
  readonly value: StoreValue | undefined;
}

/** The changes of one commit. Watchers are told after the commit is durable. */
export interface StoreChange {
  /** The store's revision after the commit. */
  readonly revision: number;
  readonly writes: readonly StoreWrite[];
}

/** A consistent view of the store. */
export interface StoreReader {
  /** Returns the value of `key`, or undefined. */
  get(key: StoreKey): StoreValue | undefined;
  /** Returns all entries whose keys begin with `prefix`, in key order. */
  range(prefix: string): Iterable<StoreEntry>;
}

/**
 * A view that includes the transaction's own writes. It cannot be used after the transaction's function has returned.
 */
export interface Transaction extends StoreReader {
  put(key: StoreKey, value: StoreValue): void;
  /** Deletes `key`. Returns false if it did not exist. */
  delete(key: StoreKey): boolean;
}

/** What a transaction asks of its store. */
export interface TransactionOptions {
  /** Set if the transaction must see no write of which the watchers have not heard. Its function may then use what they have derived. */
  readonly afterWatchers?: boolean;
}

/**
 * A transactional key-value store.
 *
 * A read returns the last commit that was resolved, or a newer one that is as durable and about to be resolved. It
 * never returns a part of a commit. Transactions are atomic and serializable. Their writes are durable (synced to disk,
 * or agreed by a quorum) before the promise of {@link Store.transact} resolves.
 *
 * Invalid keys, and values that JSON cannot represent, throw INTERNAL. A store that is closed, or that cannot read or
 * write, throws STORE.
 */
export interface Store extends StoreReader {
  /** Number of commits that wrote something. It survives a restart. Transactions that wait at the same time may share a commit. */
  readonly revision: number;
  /** Returns the entries whose keys begin with `prefix`, in key order. With `limit`, returns only the first ones. */
  range(prefix: string, limit?: number): Iterable<StoreEntry>;
  /**
   * Runs `work` in a transaction and commits its writes. If `work` throws, nothing is written, and the promise rejects
   * with that error. `work` must be synchronous and must use nothing but the transaction. It may run more than once,
   * because a store that several hosts share tries again after a conflict.
   */
  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T>;
  /**
   * Calls `listener` for each later commit that changes keys beginning with `prefix`, and passes only these changes.
   * The calls come in the order of revisions, before the commit's own promise resolves. No later commit is left out,
   * but the first one may already have been visible to a read before this call.
   */
  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe;
  /**
   * Writes a snapshot of the store into a new file (mode 0600), which is durable when the promise resolves. Commits
   * continue meanwhile. Throws FILE_EXISTS, DISK_FULL and STORE; no new file is left then. Absent in stores that keep
   * nothing.
   */
  backup?(file: string): Promise<void>;
  /** Waits for the commits in progress, then closes files and connections. */
  close(): Promise<void>;
}
