import type { z } from "zod";
import type { Id } from "../../core/index.ts";
import { type StoreReader, Table, type Transaction } from "../../store/index.ts";

/** A table of the store with a copy of its records in memory, from which plans are made. If they differ, the store is right. */
export class CachedTable<R extends { readonly id: Id }> {
  readonly #stored: Table<R>;
  readonly #records = new Map<Id, R>();
  #revision = 0;

  constructor(name: string, schema: z.ZodType<R>) {
    this.#stored = new Table(name, schema);
  }

  /** Loads all records from the store. Throws STORE for a record that does not fit the schema. */
  load(reader: StoreReader): void {
    for (const record of this.#stored.list(reader)) this.set(record);
  }

  /** Rises with each change in memory. */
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
   * Writes a record in a transaction. Call {@link set} once the transaction is durable, to make the record visible.
   *
   * Throws INVALID_OPTION for a record that {@link load} would refuse.
   */
  put(transaction: Transaction, record: R): void {
    this.#stored.put(transaction, record.id, record);
  }

  /** Whether the record exists in the store, or in the view of a transaction. */
  isStored(reader: StoreReader, id: Id): boolean {
    return this.#stored.has(reader, id);
  }

  /** Updates a record in a transaction. Does nothing if the record does not exist or `change` returns undefined. */
  change(transaction: Transaction, id: Id, change: (record: R) => R | undefined): void {
    const record = this.#stored.get(transaction, id);
    const changed = record === undefined ? undefined : change(record);
    if (changed !== undefined) this.put(transaction, changed);
  }

  delete(transaction: Transaction, id: Id): void {
    this.#stored.delete(transaction, id);
  }

  /** Makes the store match the memory for one record. Deferred writes use this method, because their order may change. */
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
