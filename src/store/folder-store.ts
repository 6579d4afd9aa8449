import type { Unsubscribe } from "../core/index.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreValue,
  Transaction,
  TransactionOptions,
} from "./store.ts";

/** A view of a store under a key prefix. Keys are relative to it, and close() is a no-op. */
export class FolderStore implements Store {
  readonly #store: Store;
  readonly #folder: string;

  /** `folder` must end with a slash. */
  constructor(store: Store, folder: string) {
    this.#store = store;
    this.#folder = folder;
  }

  /** The revision of the underlying store. */
  get revision(): number {
    return this.#store.revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    return this.#store.get(this.#folder + key);
  }

  range(prefix: string, limit?: number): Iterable<StoreEntry> {
    return this.#relative(this.#store.range(this.#folder + prefix, limit));
  }

  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T> {
    return this.#store.transact(
      (transaction) =>
        work({
          get: (key) => transaction.get(this.#folder + key),
          range: (prefix) => this.#relative(transaction.range(this.#folder + prefix)),
          put: (key, value) => transaction.put(this.#folder + key, value),
          delete: (key) => transaction.delete(this.#folder + key),
        }),
      options,
    );
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    return this.#store.watch(this.#folder + prefix, ({ revision, writes }) =>
      listener({ revision, writes: this.#relative(writes) }),
    );
  }

  async close(): Promise<void> {}

  #relative<E extends { readonly key: StoreKey }>(entries: Iterable<E>): E[] {
    const { length } = this.#folder;
    return Array.from(entries, (entry) => ({ ...entry, key: entry.key.slice(length) }));
  }
}
