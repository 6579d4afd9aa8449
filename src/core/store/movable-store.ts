import { Events, type Unsubscribe } from "../index.ts";
import { deleteBatched, entriesPerBatch, writeBatched } from "./batches.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreValue,
  Transaction,
  TransactionOptions,
} from "./store.ts";

/** Maximum catch-up rounds before a move pauses transactions for the final copy. */
const maxRounds = 10;

/** A store that supports live migration to another backend. `revision` is the current backend's. */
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

  range(prefix: string, limit?: number): Iterable<StoreEntry> {
    return this.#store.range(prefix, limit);
  }

  transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T> {
    return this.#moving?.then(() => this.transact(work, options)) ?? this.#store.transact(work, options);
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
   * Copies all entries to `target` in batches, calls `record` to persist the move, then switches to `target`.
   * Transactions are paused only for the final copy. On failure, the original store remains in use.
   */
  async moveTo(target: Store, record: () => Promise<void>): Promise<void> {
    const source = this.#store;
    const uncopied = new Map(Array.from(source.range(""), (entry) => [entry.key, entry]));
    const unwatch = source.watch("", ({ writes }) => {
      for (const write of writes) uncopied.set(write.key, write);
    });
    using cleanup = new DisposableStack();
    cleanup.defer(unwatch);
    const copy = () => {
      const writes = [...uncopied.values()];
      uncopied.clear();
      return writeBatched(target, writes);
    };
    const finish = async () => {
      await source.transact(() => {}, { afterWatchers: true }); // drain in-flight commits
      await copy();
      await record();
      this.#store = target;
      this.#moved.emit();
    };
    await deleteBatched(target);
    await copy();
    for (let round = 0; round < maxRounds && uncopied.size > entriesPerBatch; round++) await copy();
    const finished = finish();
    const resume = () => {
      this.#moving = undefined;
    };
    this.#moving = finished.then(resume, resume); // the next line throws the error
    await finished;
  }

  close(): Promise<void> {
    return this.#store.close();
  }
}
