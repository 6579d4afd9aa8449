import { chmodSync, linkSync, mkdtempDisposableSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { syncDir, syncFile, systemCodeOf, WeftError } from "../index.ts";
import type { LmdbDatabase } from "./lmdb-database.ts";
import { withStoreErrorsAsync } from "./lmdb-errors.ts";
import { dataFile } from "./lmdb-files.ts";

export const partialBackupPrefix = ".weft-backup-";

/** Implements {@link Store.backup}. Writes a temporary copy, then links it into place atomically. */
export function writeBackup(database: LmdbDatabase, file: string): Promise<void> {
  const target = resolve(file);
  return withStoreErrorsAsync(database.path, `be backed up to ${target}`, async () => {
    using dir = mkdtempDisposableSync(join(dirname(target), partialBackupPrefix)); // mode 0700
    const copy = join(dir.path, dataFile);
    await database.copyTo(dir.path);
    chmodSync(copy, 0o600);
    syncFile(copy);
    linkIntoPlace(copy, target);
    syncDir(dirname(target));
  });
}

/** Uses a hard link rather than a rename, so that an existing file is never overwritten. */
function linkIntoPlace(copy: string, target: string): void {
  try {
    linkSync(copy, target);
  } catch (error) {
    if (systemCodeOf(error) !== "EEXIST") throw error;
    throw new WeftError(
      "FILE_EXISTS",
      `${target} already exists. Choose a different file name for the backup`,
    );
  }
}
