// Inspects and moves the data directories of volumes, whichever engine they belong to.

import { opendirSync, renameSync } from "node:fs";
import { dirname } from "node:path";
import { ifExists, listDir, syncDir, systemCodeOf } from "../../core/index.ts";
import { removeTree } from "../runtime/index.ts";
import type { VolumeFiles } from "./volume-files.ts";

/** Bounds the cost of searching a tree that has no files. */
const maxEntries = 256;

/**
 * Whether a directory has a file or symbolic link at any depth. A tree that is too large to search, or can't be
 * read, is assumed to have one.
 */
export function holdsFile(root: string): boolean {
  const pending = [Buffer.from(root)];
  let entries = 0;
  try {
    for (const path of pending) {
      using directory = ifExists(() => opendirSync(path, { encoding: "latin1" })); // names need not be UTF-8
      for (let entry = directory?.readSync(); entry; entry = directory?.readSync()) {
        if (entry.isFile() || entry.isSymbolicLink() || ++entries > maxEntries) return true;
        if (entry.isDirectory()) pending.push(Buffer.concat([path, Buffer.from(`/${entry.name}`, "latin1")]));
      }
    }
    return false;
  } catch {
    return true; // the safe answer
  }
}

/**
 * Atomically replaces the data directory `to` with `from`. Nothing may be using either. Whatever was in `to` stays
 * next to it until the volume is removed. After a failure or crash, call this again if `from` still exists.
 */
export async function moveVolume(
  from: string,
  to: string,
  files: VolumeFiles,
  signal: AbortSignal,
): Promise<void> {
  if (listDir(to).length > 0) renameSync(to, `${to}.replaced-${crypto.randomUUID()}`);
  try {
    await files.publish(from, to);
  } catch (error) {
    if (systemCodeOf(error) !== "EXDEV") throw error;
    const partial = `${to}.partial`;
    await removeTree(partial);
    await files.extract(partial, files.archive(from, signal), signal);
    await files.publish(partial, to);
    renameSync(from, `${from}.copied`);
    syncDir(dirname(from));
  }
}
