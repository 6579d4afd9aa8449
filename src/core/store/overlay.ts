import { WeftError } from "../index.ts";
import { checkKey, checkPrefix } from "./key.ts";
import type { StoreEntry, StoreKey, StoreReader, StoreValue, Transaction } from "./store.ts";
import { frozenCopy } from "./value.ts";

/** A transaction's net changes. Maps each key to its new frozen value, or to undefined if deleted. */
export type Writes = ReadonlyMap<StoreKey, StoreValue | undefined>;

/** A transaction callback's return value and writes. */
export interface WorkOutcome<T> {
  readonly result: T;
  readonly writes: Writes;
}

/**
 * Runs `work` in a transaction that reads from `base` and buffers its writes, so no rollback is needed on
 * failure. Propagates errors from `work`, and throws INTERNAL if it is asynchronous.
 */
export function runWork<T>(base: StoreReader, work: (transaction: Transaction) => T): WorkOutcome<T> {
  const overlay = new Overlay(base);
  const transaction = new CheckedTransaction(overlay);
  try {
    const result = work(transaction);
    if (isThenable(result)) {
      // The transaction fails regardless, so suppress any later rejection.
      result.then(undefined, () => {});
      throw new WeftError("INTERNAL", "transaction callback must be synchronous, but it returned a promise");
    }
    return { result, writes: overlay.writes };
  } finally {
    transaction.end();
  }
}

/** A view of a base reader with uncommitted writes applied on top. */
export class Overlay implements StoreReader {
  readonly #base: StoreReader;
  readonly #writes = new Map<StoreKey, StoreValue | undefined>();

  constructor(base: StoreReader) {
    this.#base = base;
  }

  get writes(): Writes {
    return this.#writes;
  }

  get(key: StoreKey): StoreValue | undefined {
    return this.#writes.has(key) ? this.#writes.get(key) : this.#base.get(key);
  }

  range(prefix: string): Iterable<StoreEntry> {
    const entries = this.#base.range(prefix);
    const own: StoreEntry[] = [];
    for (const [key, value] of this.#writes) if (key.startsWith(prefix)) own.push({ key, value });
    if (own.length === 0) return entries;
    return [...entries]
      .filter(({ key }) => !this.#writes.has(key))
      .concat(own.filter(({ value }) => value !== undefined))
      .sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Sets the value of `key`, or deletes the key if `value` is undefined. */
  set(key: StoreKey, value: StoreValue | undefined): void {
    // Deleting a key that exists only in the overlay just cancels the write.
    if (value === undefined && this.#base.get(key) === undefined) this.#writes.delete(key);
    else this.#writes.set(key, value);
  }
}

/** A transaction that validates keys and values and throws if used after it has ended. */
class CheckedTransaction implements Transaction {
  readonly #overlay: Overlay;
  #ended = false;

  constructor(overlay: Overlay) {
    this.#overlay = overlay;
  }

  end(): void {
    this.#ended = true;
  }

  get(key: StoreKey): StoreValue | undefined {
    this.#check();
    checkKey(key);
    return this.#overlay.get(key);
  }

  range(prefix: string): Iterable<StoreEntry> {
    this.#check();
    checkPrefix(prefix);
    return this.#overlay.range(prefix);
  }

  put(key: StoreKey, value: StoreValue): void {
    this.#check();
    checkKey(key);
    this.#overlay.set(key, frozenCopy(key, value));
  }

  delete(key: StoreKey): boolean {
    const existed = this.get(key) !== undefined;
    this.#overlay.set(key, undefined);
    return existed;
  }

  #check(): void {
    if (this.#ended) throw new WeftError("INTERNAL", "transaction used after its callback returned");
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
