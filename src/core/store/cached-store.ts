import { BatchingStore } from "./batching-store.ts";
import type { Writes } from "./overlay.ts";
import type { Store } from "./store.ts";
import { frozenCopy } from "./value.ts";

/** A write-through cache that avoids parsing on reads. Nothing else may write to the backing store. */
export class CachedStore extends BatchingStore {
  readonly #backing: Store;

  /** Loads all entries, propagating errors from `backing`. {@link close} leaves `backing` open. */
  constructor(backing: Store) {
    super("the cluster store");
    this.#backing = backing;
    const entries = Array.from(backing.range(""), ({ key, value }) => [key, frozenCopy(key, value)] as const);
    this.apply({ revision: backing.revision, writes: new Map(entries) });
  }

  protected override async persist(writes: Writes): Promise<boolean> {
    await this.#backing.transact((transaction) => {
      for (const [key, value] of writes)
        if (value === undefined) transaction.delete(key);
        else transaction.put(key, value);
    });
    this.apply({ revision: this.#backing.revision, writes });
    return true;
  }
}
