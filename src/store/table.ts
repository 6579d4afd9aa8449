import type { z } from "zod";
import { deepEqual, type Unsubscribe, WeftError } from "../core/index.ts";
import { faultOf, readRecord } from "./record-schema.ts";
import type { Store, StoreReader, StoreValue, Transaction } from "./store.ts";

/** Returns the value by which an index finds a record. The value has no slash, and the characters of a key. */
type Indexer<R> = (record: R) => string;

/**
 * The records of one kind, in one folder of a store. A table holds no data, so each method takes a store or a transaction. Keys are
 * relative to the folder. Each method that reads throws STORE for a record that does not fit the schema.
 */
export class Table<R, Index extends string = never> {
  /** The beginning of the store's keys: the table's name and a slash. */
  readonly folder: string;
  readonly schema: z.ZodType<R>;
  readonly #indexes: readonly (readonly [string, Indexer<R>])[];
  /** The records of the values that have passed the schema. A store in memory returns the same value until it changes. */
  readonly #records = new WeakMap<object, R>();

  /** An index has an entry in the store for each record, and {@link put} and {@link delete} keep these entries. */
  constructor(name: string, schema: z.ZodType<R>, indexes?: Readonly<Record<Index, Indexer<R>>>) {
    this.folder = `${name}/`;
    this.schema = schema;
    this.#indexes = Object.entries<Indexer<R>>(indexes ?? {});
  }

  has(reader: StoreReader, key: string): boolean {
    return reader.get(this.folder + key) !== undefined;
  }

  get(reader: StoreReader, key: string): R | undefined {
    const value = reader.get(this.folder + key);
    return value === undefined ? undefined : this.read(key, value);
  }

  /** Returns the record that a value of this table stands for. The value must never change. */
  read(key: string, value: StoreValue): R {
    if (typeof value !== "object" || value === null) return readRecord(this.schema, this.folder + key, value);
    const known = this.#records.get(value);
    if (known !== undefined) return known;
    const parsed = readRecord(this.schema, this.folder + key, value);
    const record = deepEqual(parsed, value) ? (value as R) : parsed; // it is equal, and needs no memory of its own
    this.#records.set(value, record);
    return record;
  }

  /** Returns the records whose keys begin with `prefix`, in key order. */
  list(reader: StoreReader, prefix = ""): readonly R[] {
    return Array.from(reader.range(this.folder + prefix), ({ key, value }) =>
      this.read(key.slice(this.folder.length), value),
    );
  }

  /** Like {@link list}, but by their keys. */
  entries(reader: StoreReader, prefix = ""): ReadonlyMap<string, R> {
    const entries = new Map<string, R>();
    for (const entry of reader.range(this.folder + prefix)) {
      const key = entry.key.slice(this.folder.length);
      entries.set(key, this.read(key, entry.value));
    }
    return entries;
  }

  /** Returns the records that have `value` in an index, in key order. Reads no other record. */
  find(reader: StoreReader, index: Index, value: string): readonly R[] {
    const prefix = this.#indexKey(index, value, "");
    return Array.from(reader.range(prefix)).flatMap(
      ({ key }) => this.get(reader, key.slice(prefix.length)) ?? [],
    );
  }

  /**
   * Throws INVALID_OPTION for a record that does not fit the schema. Its type is not enough: a schema can ask for more, and a program in
   * JavaScript can give values of any type. One such record would keep every reader from the whole table.
   */
  put(transaction: Transaction, key: string, record: R): void {
    const fault = faultOf(this.schema, record);
    if (fault !== undefined) throw new WeftError("INVALID_OPTION", fault);
    this.#index(transaction, key, record);
    const storeKey = this.folder + key;
    transaction.put(storeKey, record);
    const stored = transaction.get(storeKey);
    if (typeof stored === "object" && stored !== null) this.#records.set(stored, stored as R); // it is a copy of `record`
  }

  /** Returns false if the record did not exist. */
  delete(transaction: Transaction, key: string): boolean {
    this.#index(transaction, key, undefined);
    return transaction.delete(this.folder + key);
  }

  /** Deletes the records whose keys begin with `prefix`. */
  deleteAll(transaction: Transaction, prefix = ""): void {
    for (const { key } of [...transaction.range(this.folder + prefix)])
      this.delete(transaction, key.slice(this.folder.length));
  }

  /**
   * Calls `listener` for each later commit that changes this table, with the keys of the changed records; see Store.watch(). `values` has
   * their new values for {@link read}, and undefined for deleted records.
   */
  watch(
    store: Pick<Store, "watch">,
    listener: (keys: readonly string[], values: readonly StoreValue[]) => void,
  ): Unsubscribe {
    return store.watch(this.folder, ({ writes }) =>
      listener(
        writes.map(({ key }) => key.slice(this.folder.length)),
        writes.map(({ value }) => value),
      ),
    );
  }

  /** Writes only the entries that change, because each write of a manager goes through etcd. */
  #index(transaction: Transaction, key: string, record: R | undefined): void {
    if (this.#indexes.length === 0) return;
    const previous = this.get(transaction, key);
    for (const [index, indexer] of this.#indexes) {
      const [from, to] = [previous, record].map((one) => (one === undefined ? undefined : indexer(one)));
      if (from === to) continue;
      if (from !== undefined) transaction.delete(this.#indexKey(index, from, key));
      if (to !== undefined) transaction.put(this.#indexKey(index, to, key), true);
    }
  }

  #indexKey(index: string, value: string, key: string): string {
    return `indexes/${this.folder}${index}/${value}/${key}`;
  }
}
