import type { z } from "zod";
import { deepEqual, type Unsubscribe, WeftError } from "../index.ts";
import { readRecord, recordError } from "./record-schema.ts";
import type { Store, StoreEntry, StoreKey, StoreReader, StoreValue, Transaction } from "./store.ts";
import { decodeKey, encodeKey, encodePrefix, encodeSegment } from "./table-key.ts";

/** Returns a record's index value, which can be any string. */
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
 * schema.
 *
 * Any string is a valid key. Length is counted with 5 for each UTF-16 code unit that isn't printable ASCII:
 * - A key longer than 565 is hashed. {@link keys}, {@link entries} and {@link watch} then return an alias, which
 *   begins like the key and which every method accepts in its place. To get the key back, keep it in the record.
 * - A prefix longer than 500 throws INTERNAL. To group records by unbounded text such as a path, use an index.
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
    return reader.get(this.#storeKey(key)) !== undefined;
  }

  get(reader: StoreReader, key: string): R | undefined {
    const value = reader.get(this.#storeKey(key));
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
    return Array.from(this.#range(reader, prefix), ({ key, value }) => this.read(this.#keyOf(key), value));
  }

  /** Like {@link list}, but returns a map from key to record. */
  entries(reader: StoreReader, prefix = ""): ReadonlyMap<string, R> {
    const entries = new Map<string, R>();
    for (const entry of this.#range(reader, prefix)) {
      const key = this.#keyOf(entry.key);
      entries.set(key, this.read(key, entry.value));
    }
    return entries;
  }

  /** Returns the keys that begin with `prefix`, even those of unreadable records. */
  keys(reader: StoreReader, prefix = ""): readonly string[] {
    return Array.from(this.#range(reader, prefix), ({ key }) => this.#keyOf(key));
  }

  /** Looks up records by secondary index, in key order, without scanning the table. */
  find(reader: StoreReader, index: Index, value: string): readonly R[] {
    const prefix = this.#indexKey(index, value, "");
    return Array.from(reader.range(prefix)).flatMap(
      ({ key }) => this.get(reader, decodeKey(key.slice(prefix.length))) ?? [],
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
    const storeKey = this.#storeKey(key);
    transaction.put(storeKey, record);
    const stored = transaction.get(storeKey);
    if (typeof stored === "object" && stored !== null) this.#records.set(stored, stored as R); // it is a copy of `record`
  }

  /** Returns false if the record did not exist. */
  delete(transaction: Transaction, key: string): boolean {
    this.#index(transaction, key, undefined);
    return transaction.delete(this.#storeKey(key));
  }

  /** Deletes the records whose keys begin with `prefix`. */
  deleteAll(transaction: Transaction, prefix = ""): void {
    for (const key of this.keys(transaction, prefix)) this.delete(transaction, key);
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
        writes.map(({ key }) => this.#keyOf(key)),
        writes.map(({ value }) => value),
      ),
    );
  }

  #storeKey(key: string): StoreKey {
    return this.keyPrefix + encodeKey(key);
  }

  #keyOf(storeKey: StoreKey): string {
    return decodeKey(storeKey.slice(this.keyPrefix.length));
  }

  #range(reader: StoreReader, prefix: string): Iterable<StoreEntry> {
    return reader.range(this.keyPrefix + encodePrefix(prefix));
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
    return `${this.#indexPrefix(index)}${encodeSegment(value)}/${encodeKey(key)}`;
  }

  #indexPrefix(index: string): string {
    return `indexes/${this.keyPrefix}${index}/`;
  }
}
