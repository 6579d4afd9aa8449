import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempDisposableSync, statSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { WeftError } from "../index.ts";
import { withStoreErrorsAsync } from "./lmdb-errors.ts";
import { checkDataFile, dataFile, lockFile } from "./lmdb-files.ts";
import { requireSpaceToMigrate } from "./lmdb-migration.ts";
import type { LmdbStoreOptions } from "./lmdb-store.ts";
import { runWork } from "./overlay.ts";
import { migrationFrom } from "./schema.ts";
import { SortedEntries } from "./sorted-entries.ts";
import type { StoreEntry } from "./store.ts";

const timeoutMs = 600_000;

/** Summary of a store that passed the integrity check. @experimental */
export interface CheckedStore {
  /** The store's schema version. Older stores are migrated on open. */
  readonly schema: number;
  readonly revision: number;
  readonly entries: number;
}

/** The output of the check-program.ts subprocess: every entry, and then the result. */
export type CheckLine = StoreEntry | CheckResult;
export type CheckResult = CheckedStore | { readonly error: string };

/**
 * Verifies a store by reading every entry and, if it has an older schema, migrating it in memory. `path` is a
 * store directory, which may be in use, or a backup file. Throws whatever opening the store would throw, or
 * STORE if it is corrupt or not a store, or on timeout.
 */
export async function checkStore({ path, schema }: LmdbStoreOptions): Promise<CheckedStore> {
  const file = await withStoreErrorsAsync(path, "be read", async () => {
    const data = statSync(path).isDirectory() ? join(path, dataFile) : path;
    checkDataFile(data);
    return resolve(data);
  });
  const entries = new SortedEntries();
  const checked = await readIsolated(path, file, entries);
  const isBackup = file === resolve(path);
  const what = isBackup ? "the backup" : `the store at ${path}`;
  const { writes } = runWork(entries, migrationFrom(checked.schema, schema, what));
  if (!isBackup && checked.schema < schema.version) requireSpaceToMigrate(path, writes);
  return checked;
}

/** Reads the store into `entries` through a subprocess, because LMDB can crash on a corrupt file. */
async function readIsolated(path: string, file: string, entries: SortedEntries): Promise<CheckedStore> {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-check-"));
  symlinkSync(file, join(dir.path, dataFile));
  // Share the lock file, where LMDB registers readers, so that writers don't reuse our pages.
  const lock = join(resolve(path), lockFile);
  if (existsSync(lock)) symlinkSync(lock, join(dir.path, lockFile));
  const result = await runCheck(dir.path, entries);
  if (!("error" in result)) return result;
  throw new WeftError("STORE", `the store at ${path} is corrupt: ${result.error}. Restore from a backup`, {
    details: { path },
  });
}

async function runCheck(dir: string, entries: SortedEntries): Promise<CheckResult> {
  const program = fileURLToPath(new URL("./check-program.ts", import.meta.url));
  const child = spawn(process.execPath, [program, dir], {
    stdio: ["ignore", "pipe", "ignore"],
    timeout: timeoutMs,
    killSignal: "SIGKILL",
  });
  const output = Array.fromAsync(createInterface(child.stdout));
  const [lines] = await Promise.all([output, once(child, "close")]); // rejects if the process fails to spawn
  // A stalled disk can also cause a timeout, so don't report the store as corrupt.
  if (child.killed)
    throw new WeftError(
      "STORE",
      `the store's integrity check timed out after ${timeoutMs / 1000}s. Check the disk and try again`,
    );
  if (child.signalCode !== null)
    return { error: `the integrity check was terminated by ${child.signalCode}` };
  if (child.exitCode === 0)
    for (const text of lines) {
      const line: CheckLine = JSON.parse(text);
      if (!("key" in line)) return line;
      entries.set(line.key, line.value);
    }
  return { error: `the integrity check exited with code ${child.exitCode}` };
}
