import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { byteSizeText, listDir, WeftError } from "../index.ts";
import { partialBackupPrefix, writeBackup } from "./backup.ts";
import type { LmdbDatabase, StoreMeta } from "./lmdb-database.ts";
import { freeBytes, storeError } from "./lmdb-errors.ts";
import { dataFile } from "./lmdb-files.ts";
import { runWork, type Writes } from "./overlay.ts";
import { migrationFrom, type Schema } from "./schema.ts";

/** The file in the store directory that holds a backup from before the last migration. */
const copyFile = "data.mdb.before-migration";

/** Free space that a migration leaves, so that the daemon can start afterward. */
const spareBytes = 1024 * 1024;

/**
 * Migrates a database that has another schema version. The result is computed and verified first, then the
 * database is copied, and then one transaction writes it all. After a crash, the database has either version.
 * Throws the errors of {@link migrationFrom}, or DISK_FULL, without changing the database.
 */
export async function migrateDatabase(
  database: LmdbDatabase,
  from: StoreMeta,
  schema: Schema,
): Promise<void> {
  const { path } = database;
  const { writes } = runWork(database, migrationFrom(from.schema, schema, `the store at ${path}`));
  eraseMigrationCopy(path);
  requireSpaceToMigrate(path, writes);
  await writeBackup(database, join(path, copyFile));
  await database.transact(() => {
    const meta = database.meta();
    if (meta?.schema !== from.schema || meta.revision !== from.revision)
      throw storeError(path, "be migrated", "another process changed it concurrently. Try again");
    database.write(writes);
    database.writeMeta({ schema: schema.version, revision: from.revision + 1 });
  });
}

/** Throws DISK_FULL unless there is space to copy the store at `path` and then apply `writes`. */
export function requireSpaceToMigrate(path: string, writes: Writes): void {
  const written = Array.from(writes).reduce((sum, entry) => sum + JSON.stringify(entry).length, 0);
  const needed = statSync(join(path, dataFile)).size + 2 * written + spareBytes; // pages may be half empty
  const missing = needed - freeBytes(path);
  if (missing <= 0) return;
  throw new WeftError(
    "DISK_FULL",
    `not enough disk space to copy and migrate the store at ${path}. Nothing was changed. Free up ${byteSizeText(missing)} and try again`,
    { details: { path } },
  );
}

/** Deletes the copy that the last migration made, and any that a crash left unfinished. */
export function eraseMigrationCopy(path: string): void {
  for (const name of listDir(path))
    if (name === copyFile || name.startsWith(partialBackupPrefix))
      rmSync(join(path, name), { recursive: true });
}
