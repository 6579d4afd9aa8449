import { WeftError } from "../core/index.ts";
import { checkKey, checkPrefix } from "./key.ts";
import type { StoreEntry, StoreKey, StoreReader, StoreValue, Transaction } from "./store.ts";
import { frozenCopy } from "./value.ts";

/** The net changes of a transaction: keys with their new values, or undefined for deleted keys. The values are frozen. */
export type Writes = ReadonlyMap<StoreKey, StoreValue | undefined>;

/** The result of a transaction's function, and its writes. */
export interface WorkOutcome<T> {
  readonly result: T;
  readonly writes: Writes;
}

/**
 * Runs `work` with a transaction that reads from `base` and collects the writes apart from it. So nothing has to be
 * undone when `work` throws. Throws the error of `work`, and INTERNAL when `work` is asynchronous.
 */
export function runWork<T>(base: StoreReader, work: (transaction: Transaction) => T): WorkOutcome<T> {
  const overlay = new Overlay(base);
  const transaction = new CheckedTransaction(overlay);
  try {
    const result = work(transaction);
    if (isThenable(result)) {
      // The transaction is refused anyway, so a later error of the promise does not matter.
      result.then(undefined, () => {});
      throw new WeftError(
        "INTERNAL",
        "a transaction's function must be synchronous, but this one returned a promise",
      );
    }
    return { result, writes: overlay.writes };
  } finally {
    transaction.end();
  }
}

/** The entries of a base, changed by writes that the base does not have yet. */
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
    // A key that existed only here needs no write.
    if (value === undefined && this.#base.get(key) === undefined) this.#writes.delete(key);
    else this.#writes.set(key, value);
  }
}

/** Refuses invalid keys and values, and any use after its end. */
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
    const there = this.get(key) !== undefined;
    this.#overlay.set(key, undefined);
    return there;
  }

  #check(): void {
    if (this.#ended)
      throw new WeftError("INTERNAL", "a transaction was used after its function had returned");
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
