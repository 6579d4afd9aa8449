import type { Unsubscribe } from "../core/index.ts";
import { checkKey, checkPrefix } from "./key.ts";
import { Lifetime } from "./lifetime.ts";
import { readEntries, runWork, type TextReader, type WorkOutcome } from "./overlay.ts";
import type { Store, StoreChange, StoreEntry, StoreKey, StoreValue, Transaction } from "./store.ts";
import { decodeValue } from "./value.ts";
import { type Commit, Watchers } from "./watchers.ts";

/**
 * A store in memory, for tests and for hosts that keep nothing. It ends with the process. Otherwise it behaves like
 * {@link LmdbStore}, with the same errors.
 */
export class MemoryStore implements Store {
  readonly #lifetime: Lifetime;
  readonly #texts = new SortedTexts();
  readonly #watchers = new Watchers();
  #revision = 0;

  /** `name` is the store's name in error messages. */
  constructor(name = "the store in memory") {
    this.#lifetime = new Lifetime(name);
  }

  get revision(): number {
    this.#lifetime.check();
    return this.#revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    this.#lifetime.check();
    checkKey(key);
    const text = this.#texts.get(key);
    return text === undefined ? undefined : decodeValue(key, text);
  }

  range(prefix: string): Iterable<StoreEntry> {
    this.#lifetime.check();
    checkPrefix(prefix);
    return readEntries(this.#texts, prefix);
  }

  async transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    this.#lifetime.check();
    return this.#lifetime.track(this.commit(work));
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    this.#lifetime.check();
    return this.#watchers.watch(prefix, listener);
  }

  close(): Promise<void> {
    return this.#lifetime.close(async () => {});
  }

  protected async commit<T>(work: (transaction: Transaction) => T): Promise<T> {
    // As in every store, `work` runs after transact() has returned, so that no caller relies on an earlier run.
    await null;
    const { result, writes } = this.run(work);
    if (writes.size > 0) this.apply({ revision: this.#revision + 1, writes });
    return result;
  }

  /** Runs a transaction's function, and changes nothing. */
  protected run<T>(work: (transaction: Transaction) => T): WorkOutcome<T> {
    return this.#lifetime.work(() => runWork(this.#texts, work));
  }

  /** Makes a commit visible, and tells the watchers. */
  protected apply(commit: Commit): void {
    for (const [key, text] of commit.writes) this.#texts.set(key, text);
    this.#revision = commit.revision;
    this.#watchers.made(commit);
    this.#watchers.durable(commit);
  }
}

/** A map from keys to texts that can be read in key order. */
class SortedTexts implements TextReader {
  readonly #texts = new Map<StoreKey, string>();
  /** The keys of `#texts`, sorted. */
  readonly #keys: StoreKey[] = [];

  get(key: StoreKey): string | undefined {
    return this.#texts.get(key);
  }

  *range(prefix: string): Generator<readonly [StoreKey, string]> {
    for (let i = this.#position(prefix); i < this.#keys.length; i++) {
      const key = this.#keys[i];
      if (key === undefined || !key.startsWith(prefix)) return;
      const text = this.#texts.get(key);
      if (text !== undefined) yield [key, text];
    }
  }

  /** Sets the text of `key`, or deletes the key if `text` is undefined. */
  set(key: StoreKey, text: string | undefined): void {
    const known = this.#texts.has(key);
    if (text === undefined) {
      if (known) this.#keys.splice(this.#position(key), 1);
      this.#texts.delete(key);
    } else {
      if (!known) this.#keys.splice(this.#position(key), 0, key);
      this.#texts.set(key, text);
    }
  }

  /** Returns the position of `key` among the sorted keys, or the position where it belongs. */
  #position(key: string): number {
    let low = 0;
    let high = this.#keys.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#keys[middle] ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
