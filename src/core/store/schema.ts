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

/**
 * Returns the migrations from version `stored` to the current version, in order. Throws SCHEMA_NEWER if the
 * store is newer than this build, or STORE if it is too old to migrate.
 */
export function migrationsFrom(stored: number, schema: Schema, path: string): readonly Migration[] {
  if (stored > schema.version) {
    throw new WeftError(
      "SCHEMA_NEWER",
      `the store at ${path} has schema version ${stored}, but this build only supports up to ${schema.version}. Upgrade to the weft version that wrote it, or later`,
      { details: { path, stored, supported: schema.version } },
    );
  }
  const steps: Migration[] = [];
  for (let version = stored; version < schema.version; version++) {
    const step = schema.migrations.find((migration) => migration.from === version);
    if (step === undefined) {
      throw new WeftError(
        "STORE",
        `the store at ${path} has schema version ${stored}, and this build has no migration from version ${version} to ${version + 1}. Open the store with an older weft version first`,
        { details: { path, stored, supported: schema.version } },
      );
    }
    steps.push(step);
  }
  return steps;
}

export function isVersion(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}
