import type { Unsubscribe } from "../index.ts";
import { checkKey, checkPrefix } from "./key.ts";
import { Lifetime } from "./lifetime.ts";
import { Overlay, runWork, type WorkOutcome } from "./overlay.ts";
import { SortedEntries } from "./sorted-entries.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreReader,
  StoreValue,
  Transaction,
  TransactionOptions,
} from "./store.ts";
import { type Commit, Watchers } from "./watchers.ts";

/** An in-memory store for tests and ephemeral hosts. Otherwise behaves like {@link LmdbStore}. */
export class MemoryStore implements Store {
  readonly #lifetime: Lifetime;
  readonly #entries = new SortedEntries();
  readonly #watchers = new Watchers(() => this.#lifetime.isClosed);
  #revision = 0;

  /** `name` identifies the store in error messages. */
  constructor(name = "the in-memory store") {
    this.#lifetime = new Lifetime(name);
  }

  get revision(): number {
    this.#lifetime.check();
    return this.#revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    this.#lifetime.check();
    checkKey(key);
    return this.#entries.get(key);
  }

  range(prefix: string, limit?: number): Iterable<StoreEntry> {
    this.#lifetime.check();
    checkPrefix(prefix);
    return this.#entries.range(prefix, limit);
  }

  async transact<T>(work: (transaction: Transaction) => T, options: TransactionOptions = {}): Promise<T> {
    this.#lifetime.check();
    return this.#lifetime.track(this.commit(work, options));
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    this.#lifetime.check();
    return this.#watchers.watch(prefix, listener);
  }

  close(): Promise<void> {
    return this.#lifetime.close(async () => {});
  }

  protected async commit<T>(work: (transaction: Transaction) => T, _: TransactionOptions): Promise<T> {
    // Defer `work` until after transact() returns, as the other stores do, so that callers cannot rely on it
    // running synchronously.
    await null;
    const { result, writes } = this.run(work);
    if (writes.size > 0) this.apply({ revision: this.#revision + 1, writes });
    return result;
  }

  /** Runs a transaction callback without committing. `base` may be an {@link overlay} of the entries. */
  protected run<T>(work: (transaction: Transaction) => T, base: StoreReader = this.#entries): WorkOutcome<T> {
    return this.#lifetime.work(() => runWork(base, work));
  }

  /** Returns a copy-on-write view of the store's entries. */
  protected overlay(): Overlay {
    return new Overlay(this.#entries);
  }

  /** Makes a commit visible and notifies watchers. */
  protected apply(commit: Commit): void {
    for (const [key, value] of commit.writes) this.#entries.set(key, value);
    this.#revision = commit.revision;
    this.#watchers.add(commit);
    this.#watchers.markDurable(commit);
  }
}
