import type { z } from "zod";
import type { Id } from "../../../core/index.ts";
import { type StoreReader, Table, type Transaction } from "../../../core/store/index.ts";

/** A store table with an in-memory copy used for planning. The store is the source of truth. */
export class CachedTable<R extends { readonly id: Id }> {
  readonly #stored: Table<R>;
  readonly #records = new Map<Id, R>();
  #revision = 0;

  constructor(name: string, schema: z.ZodType<R>) {
    this.#stored = new Table(name, schema);
  }

  /** Loads all records from the store. Throws STORE if one fails schema validation. */
  load(reader: StoreReader): void {
    for (const record of this.#stored.list(reader)) this.set(record);
  }

  /** Incremented on every in-memory change. */
  get revision(): number {
    return this.#revision;
  }

  get size(): number {
    return this.#records.size;
  }

  get(id: Id): R | undefined {
    return this.#records.get(id);
  }

  all(): Iterable<R> {
    return this.#records.values();
  }

  ids(): Iterable<Id> {
    return this.#records.keys();
  }

  /**
   * Writes a record in a transaction. Call {@link set} after the commit to make it visible. Throws
   * INVALID_OPTION for a record that {@link load} would reject.
   */
  put(transaction: Transaction, record: R): void {
    this.#stored.put(transaction, record.id, record);
  }

  /** Whether the record exists in the given store or transaction. */
  isStored(reader: StoreReader, id: Id): boolean {
    return this.#stored.has(reader, id);
  }

  /** Updates a record in a transaction. A no-op if it is missing or `change` returns undefined. */
  change(transaction: Transaction, id: Id, change: (record: R) => R | undefined): void {
    const record = this.#stored.get(transaction, id);
    const changed = record === undefined ? undefined : change(record);
    if (changed !== undefined) this.put(transaction, changed);
  }

  delete(transaction: Transaction, id: Id): void {
    this.#stored.delete(transaction, id);
  }

  /** Persists a record's current in-memory state. Use for deferred writes, which may be reordered. */
  save(transaction: Transaction, id: Id): void {
    const record = this.get(id);
    if (record === undefined) this.delete(transaction, id);
    else this.put(transaction, record);
  }

  set(record: R): void {
    this.#records.set(record.id, record);
    this.#revision++;
  }

  remove(id: Id): void {
    this.#records.delete(id);
    this.#revision++;
  }
}
