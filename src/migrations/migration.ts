import type { Transaction } from "../core/store/index.ts";

/**
 * Rewrites records from one format to the next, and throws if it can't. It works on plain JSON, because the
 * record schemas describe only the current format, and it maintains the secondary indexes itself.
 */
export interface FormatMigration {
  readonly from: number;
  /** Migrates a host's own records. The keys are those of its whole store. */
  host(transaction: Transaction): void;
  /** Migrates the managers' records, wherever they are kept. They may be empty or incomplete leftovers. */
  cluster(transaction: Transaction): void;
  /** Migrates a node's copies of the managers' records, which have no indexes and only some tables. */
  replica(transaction: Transaction): void;
}
