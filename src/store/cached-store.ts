import { BatchingStore } from "./batching-store.ts";
import type { Writes } from "./overlay.ts";
import type { Store } from "./store.ts";
import { frozenCopy } from "./value.ts";

/** Keeps all entries of another store in memory, so that a read parses nothing. Nobody else may write to that store meanwhile. */
export class CachedStore extends BatchingStore {
  readonly #backing: Store;

  /** Reads all entries. Throws the errors of `backing`, which {@link close} leaves open. */
  constructor(backing: Store) {
    super("the store of the cluster's records");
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
