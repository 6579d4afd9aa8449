import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, statSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { WeftError } from "../core/index.ts";
import { withStoreErrorsAsync } from "./lmdb-errors.ts";
import { checkDataFile, dataFile, lockFile } from "./lmdb-files.ts";
import type { LmdbStoreOptions } from "./lmdb-store.ts";
import { checkSchema, migrationsFrom } from "./schema.ts";

/** A summary of a store that is in order. */
export interface CheckedStore {
  /** The schema version of the store. An older store is migrated when it is opened. */
  readonly schema: number;
  readonly revision: number;
  readonly entries: number;
}

/** The output of check-program.ts, which reads a store in a process of its own. */
export type CheckAnswer = CheckedStore | { readonly error: string };

/**
 * Reads every entry of a store without changing it. `path` is the folder of a store, which may be in use, or a backup
 * file. Throws SCHEMA_NEWER when a later weft wrote the store, and STORE, with advice, when it is damaged or is no
 * store.
 */
export async function checkStore({ path, schema }: LmdbStoreOptions): Promise<CheckedStore> {
  checkSchema(schema);
  const file = await withStoreErrorsAsync(path, "be read", async () => {
    const data = statSync(path).isDirectory() ? join(path, dataFile) : path;
    checkDataFile(data);
    return resolve(data);
  });
  const checked = await readApart(path, file);
  migrationsFrom(checked.schema, schema, path);
  return checked;
}

/** Reads the store in another process, because LMDB can crash on a damaged file. */
async function readApart(path: string, file: string): Promise<CheckedStore> {
  const folder = mkdtempSync(join(tmpdir(), "weft-check-"));
  try {
    symlinkSync(file, join(folder, dataFile));
    // LMDB registers readers in the lock file, so that writers keep the pages that are being read.
    const lock = join(resolve(path), lockFile);
    if (existsSync(lock)) symlinkSync(lock, join(folder, lockFile));
    const answer = await ask(folder);
    if (!("error" in answer)) return answer;
    throw new WeftError("STORE", `the store at ${path} is damaged: ${answer.error}: restore a backup`, {
      details: { path },
    });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

async function ask(folder: string): Promise<CheckAnswer> {
  // The compiled program is beside this file. tsc does not change the names in URLs, so this one ends in .js.
  const program = fileURLToPath(new URL("./check-program.js", import.meta.url));
  const child = spawn(process.execPath, [program, folder], { stdio: ["ignore", "pipe", "ignore"] });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  await once(child, "close"); // rejects when the process could not be started
  if (child.signalCode !== null) return { error: `reading it ended by ${child.signalCode}` };
  if (!output.endsWith("\n")) return { error: `reading it ended with status ${child.exitCode}` };
  return JSON.parse(output);
}
