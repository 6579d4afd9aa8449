import type { StoreEntry, StoreKey, StoreReader, StoreValue } from "./store.ts";

/** Pages are split above this size, which bounds the number of keys that an insert has to shift. */
const maxPageKeys = 512;

/** A map that supports range scans in key order. */
export class SortedEntries implements StoreReader {
  readonly #values = new Map<StoreKey, StoreValue>();
  /** The keys of `#values`, sorted. No page is empty. */
  readonly #pages: StoreKey[][] = [];

  get(key: StoreKey): StoreValue | undefined {
    return this.#values.get(key);
  }

  range(prefix: string, limit = Number.POSITIVE_INFINITY): readonly StoreEntry[] {
    const entries: StoreEntry[] = [];
    for (let at = this.#pageOf(prefix); at < this.#pages.length; at++) {
      const page = this.#pages[at] ?? [];
      for (let i = positionIn(page, prefix); i < page.length; i++) {
        const key = page[i] ?? "";
        if (!key.startsWith(prefix) || entries.length === limit) return entries;
        entries.push({ key, value: this.#values.get(key) });
      }
    }
    return entries;
  }

  /** Sets the value of `key`, or deletes the key if `value` is undefined. */
  set(key: StoreKey, value: StoreValue | undefined): void {
    if (value === undefined) {
      if (this.#values.delete(key)) this.#removeKey(key);
      return;
    }
    if (!this.#values.has(key)) this.#addKey(key);
    this.#values.set(key, value);
  }

  #addKey(key: StoreKey): void {
    if (this.#pages.length === 0) this.#pages.push([]);
    const at = this.#pageOf(key);
    const page = this.#pages[at] ?? [];
    page.splice(positionIn(page, key), 0, key);
    if (page.length > maxPageKeys) this.#pages.splice(at + 1, 0, page.splice(maxPageKeys / 2));
  }

  #removeKey(key: StoreKey): void {
    const at = this.#pageOf(key);
    const page = this.#pages[at] ?? [];
    page.splice(positionIn(page, key), 1);
    if (page.length === 0) this.#pages.splice(at, 1);
  }

  /** Returns the index of the page where `key` belongs. */
  #pageOf(key: string): number {
    const pages = this.#pages;
    return bisect(pages.length - 1, (at) => (pages[at]?.at(-1) ?? "") >= key);
  }
}

/** Returns the index of `key` in a page, or its insertion point. */
function positionIn(page: readonly StoreKey[], key: string): number {
  return bisect(page.length, (at) => (page[at] ?? "") >= key);
}

/** Binary search for the first index below `end` that satisfies `predicate`. Returns `end` if none does. */
function bisect(end: number, predicate: (position: number) => boolean): number {
  let [low, high] = [0, end];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (predicate(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
