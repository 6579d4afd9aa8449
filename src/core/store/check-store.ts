import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempDisposableSync, statSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { WeftError } from "../index.ts";
import { withStoreErrorsAsync } from "./lmdb-errors.ts";
import { checkDataFile, dataFile, lockFile } from "./lmdb-files.ts";
import type { LmdbStoreOptions } from "./lmdb-store.ts";
import { migrationsFrom } from "./schema.ts";

const timeoutMs = 600_000;

/** Summary of a store that passed the integrity check. @experimental */
export interface CheckedStore {
  /** The store's schema version. Older stores are migrated on open. */
  readonly schema: number;
  readonly revision: number;
  readonly entries: number;
}

/** The output of the check-program.ts subprocess. */
export type CheckResult = CheckedStore | { readonly error: string };

/**
 * Verifies a store by reading every entry. `path` is a store directory, which may be in use, or a backup
 * file. Throws SCHEMA_NEWER if a newer weft wrote it, or STORE if it is corrupt or not a store, or on timeout.
 */
export async function checkStore({ path, schema }: LmdbStoreOptions): Promise<CheckedStore> {
  const file = await withStoreErrorsAsync(path, "be read", async () => {
    const data = statSync(path).isDirectory() ? join(path, dataFile) : path;
    checkDataFile(data);
    return resolve(data);
  });
  const checked = await readIsolated(path, file);
  migrationsFrom(checked.schema, schema, path);
  return checked;
}

/** Reads the store in a subprocess, because LMDB can crash on a corrupt file. */
async function readIsolated(path: string, file: string): Promise<CheckedStore> {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-check-"));
  symlinkSync(file, join(dir.path, dataFile));
  // Share the lock file, where LMDB registers readers, so that writers don't reuse our pages.
  const lock = join(resolve(path), lockFile);
  if (existsSync(lock)) symlinkSync(lock, join(dir.path, lockFile));
  const result = await runCheck(dir.path);
  if (!("error" in result)) return result;
  throw new WeftError("STORE", `the store at ${path} is corrupt: ${result.error}. Restore from a backup`, {
    details: { path },
  });
}

async function runCheck(dir: string): Promise<CheckResult> {
  const program = fileURLToPath(new URL("./check-program.ts", import.meta.url));
  const child = spawn(process.execPath, [program, dir], {
    stdio: ["ignore", "pipe", "ignore"],
    timeout: timeoutMs,
    killSignal: "SIGKILL",
  });
  const [output] = await Promise.all([text(child.stdout), once(child, "close")]); // rejects if the process fails to spawn
  // A stalled disk can also cause a timeout, so don't report the store as corrupt.
  if (child.killed)
    throw new WeftError(
      "STORE",
      `the store's integrity check timed out after ${timeoutMs / 1000}s. Check the disk and try again`,
    );
  if (child.signalCode !== null)
    return { error: `the integrity check was terminated by ${child.signalCode}` };
  if (!output.endsWith("\n")) return { error: `the integrity check exited with code ${child.exitCode}` };
  return JSON.parse(output);
}
