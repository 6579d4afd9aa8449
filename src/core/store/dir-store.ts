import type { Unsubscribe } from "../index.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreValue,
  Transaction,
  TransactionOptions,
} from "./store.ts";

/** A view of a store under a key prefix. Keys are relative to the prefix, and close() is a no-op. */
export class DirStore implements Store {
  readonly #store: Store;
  readonly #dir: string;

  /** `dir` must end with a slash. */
  constructor(store: Store, dir: string) {
    this.#store = store;
    this.#dir = dir;
  }

  /** The revision of the underlying store. */
  get revision(): number {
    return this.#store.revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    return this.#store.get(this.#dir + key);
  }

  range(prefix: string, limit?: number): Iterable<StoreEntry> {
    return relativeTo(this.#dir, this.#store.range(this.#dir + prefix, limit));
  }

  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T> {
    return this.#store.transact((transaction) => work(inDir(transaction, this.#dir)), options);
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    return this.#store.watch(this.#dir + prefix, ({ revision, writes }) =>
      listener({ revision, writes: relativeTo(this.#dir, writes) }),
    );
  }

  async close(): Promise<void> {}
}

/** Returns a view of a transaction under the key prefix `dir`. */
export function inDir(transaction: Transaction, dir: string): Transaction {
  return {
    get: (key) => transaction.get(dir + key),
    range: (prefix) => relativeTo(dir, transaction.range(dir + prefix)),
    put: (key, value) => transaction.put(dir + key, value),
    delete: (key) => transaction.delete(dir + key),
  };
}

function relativeTo<E extends { readonly key: StoreKey }>(dir: string, entries: Iterable<E>): E[] {
  return Array.from(entries, (entry) => ({ ...entry, key: entry.key.slice(dir.length) }));
}
