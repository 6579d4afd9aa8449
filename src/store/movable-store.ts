import { Events, type Unsubscribe } from "../core/index.ts";
import type { Store, StoreChange, StoreEntry, StoreKey, StoreValue, Transaction } from "./store.ts";
import { replaceEntries } from "./store.ts";

/** A store whose entries can move to another store while it is in use. Its revision is the revision of the current store. */
export class MovableStore implements Store {
  #store: Store;
  #moving: Promise<unknown> | undefined;
  readonly #moved = new Events<void>();

  constructor(store: Store) {
    this.#store = store;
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

  transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    return this.#moving?.then(() => this.transact(work)) ?? this.#store.transact(work);
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    let unwatch = this.#store.watch(prefix, listener);
    const unsubscribe = this.#moved.subscribe(() => {
      unwatch();
      unwatch = this.#store.watch(prefix, listener);
    });
    return () => {
      unsubscribe();
      unwatch();
    };
  }

  /**
   * Copies all entries to the empty store `target`, calls `record` to make the move durable, and uses `target` from then on.
   * Transactions wait meanwhile. After an error, the former store stays in use.
   */
  moveTo(target: Store, record: () => Promise<void>): Promise<void> {
    const move = async () => {
      const entries = await this.#store.transact((transaction) => [...transaction.range("")]); // after the commits in progress
      await replaceEntries(target, entries);
      await record();
      this.#store = target;
      this.#moved.emit();
    };
    const moved = move().finally(() => {
      this.#moving = undefined;
    });
    this.#moving = moved.catch(() => {}); // the caller gets the error
    return moved;
  }

  close(): Promise<void> {
    return this.#store.close();
  }
}
