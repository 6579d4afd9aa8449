import { type Database, open, type RootDatabase } from "lmdb";
import { WeftError } from "../index.ts";
import { checkDiskSpace } from "./disk-space.ts";
import { endOfPrefix } from "./key.ts";
import { causeOf, storeError, withStoreErrors } from "./lmdb-errors.ts";
import { checkFiles, prepareDir } from "./lmdb-files.ts";
import type { Writes } from "./overlay.ts";
import { isVersion } from "./schema.ts";
import type { StoreEntry, StoreKey, StoreReader, StoreValue } from "./store.ts";
import { decodeValue } from "./value.ts";

/** Store metadata, kept separately from the application data. */
export interface StoreMeta {
  readonly schema: number;
  readonly revision: number;
}

interface Tables {
  readonly data: Database<string, string>;
  /** The {@link StoreMeta} fields, stored as decimal strings. */
  readonly meta: Database<string, string>;
}

/** Initial mmap size (1 GiB), grown as needed. It uses only address space, not memory or disk. */
const mapSize = 2 ** 30;

const tableOptions = { encoding: "string" } as const;

/** An LMDB environment with string values. LMDB errors are wrapped in STORE errors. */
export class LmdbDatabase implements StoreReader {
  readonly path: string;
  readonly #root: RootDatabase<string, string>;
  #tables: Tables | undefined;
  /** Bytes added but not yet on disk. Tracked only while the disk is nearly full. */
  #pendingBytes = 0;

  private constructor(path: string, root: RootDatabase<string, string>) {
    this.path = path;
    this.#root = root;
    this.#tables = existingTables(root);
  }

  /** Opens or creates the database in the directory `path`. Does not write to an existing database. */
  static open(path: string): LmdbDatabase {
    return withStoreErrors(path, "be opened", () => {
      prepareDir(path);
      checkFiles(path);
      const root = open<string, string>(path, {
        ...tableOptions,
        // By default, lmdb treats a path that contains a dot as a file.
        noSubdir: false,
        maxDbs: 2,
        mapSize,
        // Prevents readers from seeing commits before they are on disk. This does not slow down individual
        // commits.
        overlappingSync: false,
        // With this option on, lmdb causes an unhandled rejection when the disk is full. Concurrent
        // transactions still share a commit with it off.
        eventTurnBatching: false,
      });
      return new LmdbDatabase(path, root);
    });
  }

  /** Returns the store's metadata, or undefined if it has not been initialized. */
  meta(): StoreMeta | undefined {
    return withStoreErrors(this.path, "be read", () => {
      const schema = this.#tables?.meta.get("schema");
      if (this.#tables === undefined || schema === undefined) return undefined;
      const metadata = { schema: Number(schema), revision: Number(this.#tables.meta.get("revision") ?? "0") };
      if (!isVersion(metadata.schema) || !Number.isSafeInteger(metadata.revision)) {
        throw new Error(`metadata is corrupt (${JSON.stringify(metadata)}). Restore from a backup`);
      }
      return metadata;
    });
  }

  /** Creates the tables of an empty database. Throws STORE when it has entries but no schema version. */
  async create(schema: number): Promise<void> {
    withStoreErrors(this.path, "be created", () => {
      this.#tables ??= {
        data: this.#root.openDB<string, string>("data", tableOptions),
        meta: this.#root.openDB<string, string>("meta", tableOptions),
      };
      for (const key of this.#tables.data.getKeys({ limit: 1 })) {
        throw new Error(`it has entries, such as ${key}, but no schema version. Restore from a backup`);
      }
    });
    await this.transact(() => this.writeMeta({ schema, revision: 0 }));
  }

  get(key: StoreKey): StoreValue | undefined {
    const text = withStoreErrors(this.path, "be read", () => this.#open().data.get(key));
    return text === undefined ? undefined : decodeValue(key, text);
  }

  range(prefix: string, limit = Number.POSITIVE_INFINITY): readonly StoreEntry[] {
    const texts = withStoreErrors(this.path, "be read", () => {
      const end = endOfPrefix(prefix);
      const bounds = end === undefined ? {} : { start: prefix, end };
      // Read eagerly, since an open cursor would pin old pages or point into modified ones.
      return Array.from(this.#open().data.getRange({ ...bounds, limit }));
    });
    return texts.map(({ key, value }) => ({ key, value: decodeValue(key, value) }));
  }

  /**
   * Runs `body` in a write transaction that is exclusive across processes, and resolves once the writes are
   * on disk. Concurrent calls share a commit, but if `body` throws, only its own writes are rolled back.
   * Rejects with that error, or with STORE.
   */
  async transact(body: () => void): Promise<void> {
    let thrown: { readonly error: unknown } | undefined;
    let bytes = 0;
    try {
      await this.#root.childTransaction(() => {
        const before = this.#pendingBytes;
        try {
          body();
        } catch (error) {
          thrown = { error };
          throw error;
        } finally {
          bytes = this.#pendingBytes - before;
        }
      });
    } catch (error) {
      if (thrown !== undefined) throw thrown.error;
      throw storeError(this.path, "commit", await causeOf(error));
    } finally {
      this.#pendingBytes -= bytes;
    }
  }

  /** Writes entries. Must be called inside {@link transact}. */
  write(writes: Writes): void {
    const texts = Array.from(writes, ([key, value]) => [key, JSON.stringify(value)] as const); // undefined stays undefined
    withStoreErrors(this.path, "be written", () => {
      const tables = this.#open();
      this.#pendingBytes += checkDiskSpace(this.path, this.#root, tables, texts, this.#pendingBytes);
      for (const [key, text] of texts) {
        if (text === undefined) tables.data.removeSync(key);
        else tables.data.putSync(key, text);
      }
    });
  }

  /** Writes metadata. Must be called inside {@link transact}. */
  writeMeta(metadata: Partial<StoreMeta>): void {
    withStoreErrors(this.path, "be written", () => {
      const { meta } = this.#open();
      for (const [name, value] of Object.entries(metadata)) meta.putSync(name, String(value));
    });
  }

  /** Writes a snapshot to `dir` as a standalone LMDB database. */
  copyTo(dir: string): Promise<void> {
    return this.#root.backup(dir, true);
  }

  async close(): Promise<void> {
    await this.#root.close();
  }

  #open(): Tables {
    if (this.#tables === undefined) throw new WeftError("INTERNAL", "the store has no tables yet");
    return this.#tables;
  }
}

/** Opens the tables of an initialized database without creating them. */
function existingTables(root: RootDatabase<string, string>): Tables | undefined {
  // `create` is missing from lmdb's type definitions. When false, openDB() returns undefined for a missing
  // table.
  const options: { encoding: "string"; create: boolean } = { ...tableOptions, create: false };
  const data: Database<string, string> | undefined = root.openDB<string, string>("data", options);
  const meta: Database<string, string> | undefined = root.openDB<string, string>("meta", options);
  checkIntegrity(
    root,
    [data, meta].filter((table) => table !== undefined),
  );
  return data === undefined || meta === undefined ? undefined : { data, meta };
}

/** The result of getStats(), which lmdb leaves untyped. */
interface Stats {
  readonly entryCount: number;
}

/**
 * Throws if the reachable tables or entries do not match LMDB's own counts.
 *
 * LMDB does not validate the pages it reads, so a corrupt page can look empty. weft would then treat the
 * missing records as deleted and remove their resources from the host. To detect this, every key is listed
 * and looked up.
 */
export function checkIntegrity(
  root: RootDatabase<string, string>,
  tables: readonly Database<string, string>[],
): void {
  const expectedTables = (root.getStats() as Stats).entryCount;
  if (tables.length < expectedTables) throw corruption("tables", tables.length, expectedTables);
  for (const table of tables) {
    const expected = (table.getStats() as Stats).entryCount;
    const listed = table.getKeysCount();
    if (listed !== expected) throw corruption("entries", listed, expected);
    let found = 0;
    for (const key of table.getKeys()) if (table.doesExist(key)) found++;
    if (found !== expected) throw corruption("entries", found, expected);
  }
}

function corruption(what: string, found: number, expected: number): Error {
  const cause = `found ${found} of ${expected} ${what}`;
  return new Error(`database is corrupt (${cause}). Restore from a backup`, { cause });
}
