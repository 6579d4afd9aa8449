import { WeftError } from "../index.ts";
import type { Transaction } from "./store.ts";

/** Upgrades a store from one schema version to the next. */
export interface Migration {
  /** The version to migrate from. The result is version `from + 1`. */
  readonly from: number;
  /** Rewrites the affected entries, in the same transaction that bumps the version. */
  migrate(transaction: Transaction): void;
}

/** The current schema version and its migrations. */
export interface Schema {
  /** The version that this build writes, starting at 1. */
  readonly version: number;
  /** One migration for each older version that an existing store may have. */
  readonly migrations: readonly Migration[];
}

/** Throws INTERNAL if the schema definition is inconsistent. */
export function checkSchema(schema: Schema): void {
  if (!isVersion(schema.version)) throw invalid(`its version ${schema.version} is not 1 or more`);
  const seen = new Set<number>();
  for (const { from } of schema.migrations) {
    if (!isVersion(from) || from >= schema.version) throw invalid(`it has a migration from version ${from}`);
    if (seen.has(from)) throw invalid(`it has two migrations from version ${from}`);
    seen.add(from);
  }
}

/**
 * Returns the migrations from version `stored` to the current version, in order. Throws SCHEMA_NEWER if the
 * store is newer than this build, or STORE if it is too old to migrate.
 */
export function migrationsFrom(stored: number, schema: Schema, path: string): readonly Migration[] {
  if (stored > schema.version) {
    throw new WeftError(
      "SCHEMA_NEWER",
      `the store at ${path} has schema version ${stored}, newer than version ${schema.version} of this weft: use the weft that wrote it, or a later one`,
      { details: { path, stored, supported: schema.version } },
    );
  }
  const steps: Migration[] = [];
  for (let version = stored; version < schema.version; version++) {
    const step = schema.migrations.find((migration) => migration.from === version);
    if (step === undefined) {
      throw new WeftError(
        "STORE",
        `the store at ${path} has schema version ${stored}, and this weft has no migration from version ${version} to ${version + 1}: open the store with an older weft first`,
        { details: { path, stored, supported: schema.version } },
      );
    }
    steps.push(step);
  }
  return steps;
}

/** Whether the number is a valid schema version. */
export function isVersion(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}

function invalid(what: string): WeftError {
  return new WeftError("INTERNAL", `the store's schema is wrong: ${what}`);
}
