import { WeftError } from "../../../core/index.ts";
import {
  DirStore,
  type StoreEntry,
  type StoreKey,
  type StoreReader,
  type StoreValue,
  type Transaction,
} from "../../../core/store/index.ts";
import type { Operations } from "../context/operations.ts";
import type { LazyStore } from "./lazy-store.ts";

/** The key prefix of the record collection `name`. */
export const appPrefix = (name: string) => `own/${name}/`;

/**
 * Application data stored under a key prefix in the controller's store. It is backed up and purged along with
 * the controller's records. Keys are relative to the prefix and consist of 1 to about 400 printable ASCII
 * characters.
 * @experimental
 */
export class AppRecords implements StoreReader {
  readonly #records: DirStore;
  readonly #operations: Operations;

  /** Opens the record collection `name`. Throws INVALID_NAME. */
  constructor(store: LazyStore, operations: Operations, name: string) {
    if (!/^[a-z0-9][a-z0-9-]{0,62}$/.test(name)) {
      throw new WeftError(
        "INVALID_NAME",
        `invalid record collection name ${JSON.stringify(name)}: must be 1 to 63 lowercase letters, digits and hyphens`,
      );
    }
    this.#records = new DirStore(store, appPrefix(name));
    this.#operations = operations;
  }

  /** Returns the value of `key`, or undefined. */
  get(key: StoreKey): StoreValue | undefined {
    return this.#records.get(key);
  }

  /** Returns the entries whose keys begin with `prefix`, in key order. */
  range(prefix = ""): Iterable<StoreEntry> {
    return this.#records.range(prefix);
  }

  /**
   * Runs `work` in a transaction and resolves once it is durable. `work` must be synchronous; if it throws,
   * nothing is written. Throws CONTROLLER_CLOSED, STORE or DISK_FULL.
   */
  transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    return this.#operations.run(() => this.#records.transact(work), "app records");
  }
}
