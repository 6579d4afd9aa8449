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
    return this.#relative(this.#store.range(this.#dir + prefix, limit));
  }

  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T> {
    return this.#store.transact(
      (transaction) =>
        work({
          get: (key) => transaction.get(this.#dir + key),
          range: (prefix) => this.#relative(transaction.range(this.#dir + prefix)),
          put: (key, value) => transaction.put(this.#dir + key, value),
          delete: (key) => transaction.delete(this.#dir + key),
        }),
      options,
    );
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    return this.#store.watch(this.#dir + prefix, ({ revision, writes }) =>
      listener({ revision, writes: this.#relative(writes) }),
    );
  }

  async close(): Promise<void> {}

  #relative<E extends { readonly key: StoreKey }>(entries: Iterable<E>): E[] {
    const { length } = this.#dir;
    return Array.from(entries, (entry) => ({ ...entry, key: entry.key.slice(length) }));
  }
}
