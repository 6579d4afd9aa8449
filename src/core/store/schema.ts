import { isWeftError, messageOf, WeftError } from "../index.ts";
import type { StoreReader, Transaction } from "./store.ts";

/** Upgrades a store from one schema version to the next. */
export interface Migration {
  /** The version to migrate from. The result is version `from + 1`. */
  readonly from: number;
  /** Rewrites the affected entries. Throws SCHEMA_TOO_OLD if they predate what it can convert. */
  migrate(transaction: Transaction): void;
}

/** The current schema version and its migrations. */
export interface Schema {
  /** The version that this build writes, starting at 1. */
  readonly version: number;
  /** One migration for each older version that an existing store may have. */
  readonly migrations: readonly Migration[];
  /** Throws unless this build can read every record. A migration's result must pass before it is written. */
  readonly verify?: ((records: StoreReader) => void) | undefined;
}

/**
 * Returns a transaction callback that migrates `what`, such as "the backup", from version `stored` to the
 * current one and verifies the result. Throws SCHEMA_NEWER or SCHEMA_TOO_OLD. The callback throws SCHEMA_TOO_OLD
 * or STORE.
 */
export function migrationFrom(
  stored: number,
  schema: Schema,
  what: string,
): (transaction: Transaction) => void {
  const details = { stored, supported: schema.version };
  if (stored > schema.version) throw schemaNewer(what, details);
  const steps: Migration[] = [];
  for (let version = stored; version < schema.version; version++) {
    const step = schema.migrations.find((migration) => migration.from === version);
    if (step === undefined)
      throw new WeftError(
        "SCHEMA_TOO_OLD",
        `${what} has format ${stored}, from a development build that is too old to migrate. Nothing was changed. Use the build that wrote it`,
        { details },
      );
    steps.push(step);
  }
  return (transaction) => {
    try {
      for (const step of steps) step.migrate(transaction);
      schema.verify?.(transaction);
    } catch (cause) {
      if (steps.length === 0 || isWeftError(cause, "SCHEMA_TOO_OLD")) throw cause;
      const reason = (isWeftError(cause) && cause.details.problem) || messageOf(cause);
      throw new WeftError(
        "STORE",
        `cannot migrate ${what} from format ${stored} to ${schema.version}: ${reason}. Nothing was changed. Use the weft version that wrote it`,
        { cause, details },
      );
    }
  };
}

export function schemaNewer(
  what: string,
  details: { readonly stored: number; readonly supported: number },
): WeftError {
  return new WeftError(
    "SCHEMA_NEWER",
    `${what} has format ${details.stored}, but this build only supports up to ${details.supported}. Upgrade to the weft version that wrote it, or later`,
    { details },
  );
}

export function isVersion(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}
