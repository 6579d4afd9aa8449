import type { z } from "zod";
import type { Id } from "../../../core/index.ts";
import { type StoreReader, Table, type Transaction } from "../../../core/store/index.ts";

/** Finds in-memory records by key. A record can have any number of keys. */
export class Index<R extends { readonly id: Id }> {
  readonly #keysOf: (record: R) => readonly string[];
  readonly #records = new Map<string, Map<Id, R>>();

  constructor(keysOf: (record: R) => readonly string[]) {
    this.#keysOf = keysOf;
  }

  /** Returns the records with this key, in the order that they got it. */
  get(key: string): readonly R[] {
    return [...(this.#records.get(key)?.values() ?? [])];
  }

  update(id: Id, before: R | undefined, after: R | undefined): void {
    const keys = after === undefined ? [] : this.#keysOf(after);
    for (const key of before === undefined ? [] : this.#keysOf(before)) {
      if (keys.includes(key)) continue;
      this.#records.get(key)?.delete(id);
      if (this.#records.get(key)?.size === 0) this.#records.delete(key);
    }
    if (after === undefined) return;
    for (const key of keys) this.#records.set(key, (this.#records.get(key) ?? new Map()).set(id, after));
  }
}

/** A store table with an indexed in-memory copy, which operations and planners read. */
export class CachedTable<R extends { readonly id: Id }> {
  readonly stored: Table<R>;
  readonly #indexes: readonly Index<R>[];
  readonly #records = new Map<Id, R>();
  #revision = 0;

  constructor(name: string, schema: z.ZodType<R>, indexes: readonly Index<R>[] = []) {
    this.stored = new Table(name, schema);
    this.#indexes = indexes;
  }

  /** Loads all records from the store. Throws STORE if one fails schema validation. */
  load(reader: StoreReader): void {
    for (const record of this.stored.list(reader)) this.set(record);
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

  /** Whether the record exists in the given store or transaction. */
  isStored(reader: StoreReader, id: Id): boolean {
    return this.stored.has(reader, id);
  }

  /** Writes or deletes a stored record. Throws INVALID_OPTION for one that {@link load} would reject. */
  write(transaction: Transaction, id: Id, record: R | undefined): void {
    if (record === undefined) this.stored.delete(transaction, id);
    else this.stored.put(transaction, id, record);
  }

  /** Adds or replaces a record in memory. */
  set(record: R): void {
    for (const index of this.#indexes) index.update(record.id, this.get(record.id), record);
    this.#records.set(record.id, record);
    this.#revision++;
  }

  remove(id: Id): void {
    for (const index of this.#indexes) index.update(id, this.get(id), undefined);
    this.#records.delete(id);
    this.#revision++;
  }
}
