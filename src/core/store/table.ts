import type { z } from "zod";
import { deepEqual, type Unsubscribe, WeftError } from "../index.ts";
import { fitsInKey } from "./key.ts";
import { readRecord, recordError } from "./record-schema.ts";
import type { Store, StoreReader, StoreValue, Transaction } from "./store.ts";

/** Returns a record's index value, which must contain only valid key characters and no slash. */
type Indexer<R> = (record: R) => string;

/** Describes the records under one key prefix. Every {@link Table} is one. */
export interface RecordKind {
  readonly keyPrefix: string;
  readonly schema: z.ZodType;
  /** The key prefix of each secondary index. Index entries have the value `true`. */
  readonly indexPrefixes?: readonly string[];
}

/**
 * Typed access to the records under one key prefix. A table holds no data itself, so each method takes a
 * store or transaction. Keys are relative to the prefix. Reads throw STORE if a record does not match the
 * schema. A lookup by a name that no key can hold finds nothing.
 */
export class Table<R, Index extends string = never> {
  /** The table name followed by a slash. */
  readonly keyPrefix: string;
  readonly schema: z.ZodType<R>;
  readonly indexPrefixes: readonly string[];
  readonly #indexes: readonly (readonly [string, Indexer<R>])[];
  /** Cache of validated records, keyed by the raw stored object, so each is validated only once. */
  readonly #records = new WeakMap<object, R>();

  /** Each secondary index stores one entry per record, maintained by {@link put} and {@link delete}. */
  constructor(name: string, schema: z.ZodType<R>, indexes?: Readonly<Record<Index, Indexer<R>>>) {
    this.keyPrefix = `${name}/`;
    this.schema = schema;
    this.#indexes = Object.entries<Indexer<R>>(indexes ?? {});
    this.indexPrefixes = this.#indexes.map(([index]) => this.#indexPrefix(index));
  }

  has(reader: StoreReader, key: string): boolean {
    return this.#valueOf(reader, key) !== undefined;
  }

  get(reader: StoreReader, key: string): R | undefined {
    const value = this.#valueOf(reader, key);
    return value === undefined ? undefined : this.read(key, value);
  }

  /** Parses a raw value from this table. The result is cached, so the value must not be mutated. */
  read(key: string, value: StoreValue): R {
    if (typeof value !== "object" || value === null)
      return readRecord(this.schema, this.keyPrefix + key, value);
    const known = this.#records.get(value);
    if (known !== undefined) return known;
    const parsed = readRecord(this.schema, this.keyPrefix + key, value);
    const record = deepEqual(parsed, value) ? (value as R) : parsed; // reuse the stored object to save memory
    this.#records.set(value, record);
    return record;
  }

  /** Returns the records whose keys begin with `prefix`, in key order. */
  list(reader: StoreReader, prefix = ""): readonly R[] {
    return Array.from(reader.range(this.keyPrefix + prefix), ({ key, value }) =>
      this.read(key.slice(this.keyPrefix.length), value),
    );
  }

  /** Like {@link list}, but returns a map from key to record. */
  entries(reader: StoreReader, prefix = ""): ReadonlyMap<string, R> {
    const entries = new Map<string, R>();
    for (const entry of reader.range(this.keyPrefix + prefix)) {
      const key = entry.key.slice(this.keyPrefix.length);
      entries.set(key, this.read(key, entry.value));
    }
    return entries;
  }

  /** Looks up records by secondary index, in key order, without scanning the table. */
  find(reader: StoreReader, index: Index, value: string): readonly R[] {
    const prefix = this.#indexKey(index, value, "");
    if (!fitsInKey(prefix)) return [];
    return Array.from(reader.range(prefix)).flatMap(
      ({ key }) => this.get(reader, key.slice(prefix.length)) ?? [],
    );
  }

  /**
   * Writes a record, or throws INVALID_OPTION if it does not match the schema. Static types are not enough,
   * since a schema can be stricter and JavaScript callers are unchecked. A single invalid record would make
   * the whole table unreadable.
   */
  put(transaction: Transaction, key: string, record: R): void {
    const error = recordError(this.schema, record);
    if (error !== undefined) throw new WeftError("INVALID_OPTION", error);
    this.#index(transaction, key, record);
    const storeKey = this.keyPrefix + key;
    transaction.put(storeKey, record);
    const stored = transaction.get(storeKey);
    if (typeof stored === "object" && stored !== null) this.#records.set(stored, stored as R); // it is a copy of `record`
  }

  /** Returns false if the record did not exist. */
  delete(transaction: Transaction, key: string): boolean {
    this.#index(transaction, key, undefined);
    return transaction.delete(this.keyPrefix + key);
  }

  /** Deletes the records whose keys begin with `prefix`. */
  deleteAll(transaction: Transaction, prefix = ""): void {
    for (const { key } of [...transaction.range(this.keyPrefix + prefix)])
      this.delete(transaction, key.slice(this.keyPrefix.length));
  }

  /**
   * Calls `listener` with the changed keys for each subsequent commit to this table (see `Store.watch`).
   * `values` holds the new raw values for {@link read}, or undefined for deleted records.
   */
  watch(
    store: Pick<Store, "watch">,
    listener: (keys: readonly string[], values: readonly StoreValue[]) => void,
  ): Unsubscribe {
    return store.watch(this.keyPrefix, ({ writes }) =>
      listener(
        writes.map(({ key }) => key.slice(this.keyPrefix.length)),
        writes.map(({ value }) => value),
      ),
    );
  }

  #valueOf(reader: StoreReader, key: string): StoreValue | undefined {
    const storeKey = this.keyPrefix + key;
    return fitsInKey(storeKey) ? reader.get(storeKey) : undefined;
  }

  /** Updates only the index entries that changed, because every write on a manager goes through etcd. */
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
    return `${this.#indexPrefix(index)}${value}/${key}`;
  }

  #indexPrefix(index: string): string {
    return `indexes/${this.keyPrefix}${index}/`;
  }
}
