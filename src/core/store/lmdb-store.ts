import type { Unsubscribe } from "../index.ts";
import { writeBackup } from "./backup.ts";
import { checkKey, checkPrefix } from "./key.ts";
import { Lifetime } from "./lifetime.ts";
import { LmdbDatabase, type StoreMeta } from "./lmdb-database.ts";
import { storeError } from "./lmdb-errors.ts";
import { eraseMigrationCopy, migrateDatabase } from "./lmdb-migration.ts";
import { runWork } from "./overlay.ts";
import type { Schema } from "./schema.ts";
import type {
  Store,
  StoreChange,
  StoreEntry,
  StoreKey,
  StoreValue,
  Transaction,
  TransactionOptions,
} from "./store.ts";
import { type Commit, Watchers } from "./watchers.ts";

export interface LmdbStoreOptions {
  /** The database directory. Created with mode 0700 if it does not exist. */
  readonly path: string;
  /** The current schema version and its migrations. */
  readonly schema: Schema;
}

/**
 * A store backed by an LMDB database in a dedicated directory.
 *
 * Concurrent transactions share a commit but roll back independently. A commit becomes visible only once it
 * is on disk, which may be shortly before its promise resolves. Two reads with no `await` between them see
 * the same state.
 *
 * Multiple processes may open the same directory. Their transactions are serializable, but watchers see only
 * commits from their own process.
 */
export class LmdbStore implements Store {
  readonly #database: LmdbDatabase;
  readonly #lifetime: Lifetime;
  readonly #watchers = new Watchers(() => this.#lifetime.isClosed);

  private constructor(database: LmdbDatabase) {
    this.#database = database;
    this.#lifetime = new Lifetime(`the store at ${database.path}`);
  }

  /**
   * Opens or creates the store and migrates it to the current schema; see {@link migrateDatabase}. Throws
   * SCHEMA_NEWER, SCHEMA_TOO_OLD, STORE or DISK_FULL without changing it.
   */
  static async open(options: LmdbStoreOptions): Promise<LmdbStore> {
    const { path, schema } = options;
    const store = new LmdbStore(LmdbDatabase.open(path));
    try {
      await store.#upgradeTo(schema);
      return store;
    } catch (error) {
      await store.close();
      throw error;
    }
  }

  get revision(): number {
    this.#lifetime.check();
    return this.#meta().revision;
  }

  get(key: StoreKey): StoreValue | undefined {
    this.#lifetime.check();
    checkKey(key);
    return this.#database.get(key);
  }

  range(prefix: string, limit?: number): Iterable<StoreEntry> {
    this.#lifetime.check();
    checkPrefix(prefix);
    return this.#database.range(prefix, limit);
  }

  async transact<T>(work: (transaction: Transaction) => T, options?: TransactionOptions): Promise<T> {
    while (options?.afterWatchers && this.#lifetime.commits.size > 0)
      await Promise.allSettled(this.#lifetime.commits);
    this.#lifetime.check();
    return this.#lifetime.track(this.#commit(work));
  }

  watch(prefix: string, listener: (change: StoreChange) => void): Unsubscribe {
    this.#lifetime.check();
    return this.#watchers.watch(prefix, listener);
  }

  backup(file: string): Promise<void> {
    this.#lifetime.check();
    return this.#lifetime.track(writeBackup(this.#database, file));
  }

  eraseMigrationCopy(): void {
    eraseMigrationCopy(this.#database.path);
  }

  close(): Promise<void> {
    return this.#lifetime.close(() => this.#database.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #meta(): StoreMeta {
    const meta = this.#database.meta();
    if (meta === undefined) throw storeError(this.#database.path, "be read", "it has no schema version");
    return meta;
  }

  async #upgradeTo(schema: Schema): Promise<void> {
    const meta = this.#database.meta();
    if (meta === undefined) return this.#database.create(schema.version);
    if (meta.schema !== schema.version) await migrateDatabase(this.#database, meta, schema);
  }

  async #commit<T>(work: (transaction: Transaction) => T): Promise<T> {
    let outcome: { readonly result: T } | undefined;
    let commit: Commit | undefined;
    try {
      await this.#database.transact(() => {
        const meta = this.#meta();
        const { result, writes } = this.#lifetime.work(() => runWork(this.#database, work));
        outcome = { result };
        if (writes.size === 0) return;
        commit = { revision: meta.revision + 1, writes };
        this.#database.write(writes);
        this.#database.writeMeta({ revision: commit.revision });
        this.#watchers.add(commit);
      });
    } catch (error) {
      if (commit !== undefined) this.#watchers.discard(commit);
      throw error;
    }
    if (commit !== undefined) this.#watchers.markDurable(commit);
    if (outcome === undefined) throw storeError(this.#database.path, "commit", "the transaction never ran");
    return outcome.result;
  }
}
