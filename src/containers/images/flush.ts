// syncfs(2) waits for everything that any process has written to the file system, which can take seconds next
// to a database. fsync(2) waits only for one file, but costs a disk round trip each time. So a few files are
// synced one by one, and many with a single syncfs.

import { constants } from "node:fs";
import { open, opendir } from "node:fs/promises";
import { join } from "node:path";
import { sys } from "../../linux/kernel/index.ts";

/** Trees with more entries than this in total are flushed with syncfs. */
export const maxEntries = 100;
/** Concurrent syncs share journal commits. libuv has four threads, and the daemon's store needs one too. */
const concurrency = 3;
/** PATH_MAX (linux/limits.h). */
const maxPathBytes = 4096;

/**
 * Makes the untrusted directory `trees` and the single files or directories at `paths` survive a power failure.
 * All must be on the same file system as `root`. Rejects with file system errors.
 */
export async function flush(root: string, trees: readonly string[], paths: readonly string[]): Promise<void> {
  const contents = await listTrees(trees);
  if (contents === undefined) return sys.syncFileSystem(root);
  const queue = [...contents, ...paths].values();
  const drain = async () => {
    for (const path of queue) {
      await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
      await file.sync();
    }
  };
  await Promise.all(Array.from({ length: concurrency }, drain));
}

/**
 * Lists the directories and regular files in `trees`. Symlinks, devices and FIFOs must never be opened, and are
 * synced with their directory. Returns undefined if there are too many entries, or one can't be opened by name.
 */
async function listTrees(trees: readonly string[]): Promise<readonly string[] | undefined> {
  const [dirs, files]: [string[], string[]] = [[...trees], []];
  let entries = 0;
  for (const dir of dirs)
    for await (const entry of await opendir(dir)) {
      const path = join(dir, entry.name);
      // Invalid UTF-8 is decoded as U+FFFD, and the resulting name could belong to a symlink.
      const isUsable = !entry.name.includes("\uFFFD") && Buffer.byteLength(path) < maxPathBytes;
      if (++entries > maxEntries || !isUsable) return undefined;
      if (entry.isDirectory()) dirs.push(path);
      if (entry.isFile()) files.push(path);
    }
  return [...files, ...dirs];
}
