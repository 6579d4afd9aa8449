// Helpers for reading and rewriting stored JSON. Each schema names only the fields that a step needs.

import { hash } from "node:crypto";
import { z } from "zod";
import { deepEqual, WeftError } from "../core/index.ts";
import { readRecord, type StoreReader, type Transaction } from "../core/store/index.ts";

export const AnyRecord = z.looseObject({});
export type AnyRecord = z.infer<typeof AnyRecord>;

/** Returns the records under `prefix`, by their full keys. Throws STORE if one doesn't match `schema`. */
export function recordsIn<R>(reader: StoreReader, prefix: string, schema: z.ZodType<R>): Map<string, R> {
  return new Map(Array.from(reader.range(prefix), ({ key, value }) => [key, readRecord(schema, key, value)]));
}

export function hasRecords(reader: StoreReader, prefix: string): boolean {
  return Iterator.from(reader.range(prefix)).some(() => true);
}

/** Applies `change` to the records under `prefix`. Writes only those that change, to keep etcd's transaction small. */
export function rewrite<R>(
  transaction: Transaction,
  prefix: string,
  schema: z.ZodType<R>,
  change: (record: R) => unknown,
): void {
  for (const [key, record] of recordsIn(transaction, prefix, schema)) {
    const changed = change(record);
    if (!deepEqual(changed, record)) transaction.put(key, changed);
  }
}

/** Renames a field, if the record has it. */
export function renamed(record: AnyRecord, from: string, to: string): AnyRecord {
  const { [from]: value, ...others } = record;
  return value === undefined ? record : { ...others, [to]: value };
}

/** Returns the error for data that says it has format 3, but predates the first release. */
export function developmentBuild(): WeftError {
  return new WeftError(
    "SCHEMA_TOO_OLD",
    "the data was written by a development build older than 1.0.0-rc.1, and is too old to migrate. Nothing was changed. Use the build that wrote it",
  );
}

/** Returns a path as format 4 has it in a key: the path itself if it is short and printable, or else its digest. */
export function pathInKey(path: string): string {
  return path.length <= 400 && /^[ -~]*$/.test(path) ? path : `#${hash("sha256", path)}`;
}
