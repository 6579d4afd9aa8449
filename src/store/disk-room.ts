import type { Database, RootDatabase } from "lmdb";
import { freeBytes, noRoom, storeError } from "./lmdb-errors.ts";

/** With this much free space, in bytes, no transaction needs a closer look. */
const plentyOfRoom = 64 * 1024 * 1024;
/** A transaction that adds no more than this, in bytes, counts as a change. Most of these delete something. */
const smallGrowth = 256;
/** LMDB writes each changed page to a new place. This is what a small change needs, in pages of both tables and of LMDB's own. */
const pagesOfAChange = 6;
/** LMDB keeps larger values in pages of their own, in bytes. */
const pageSize = 4096;
const largeValue = pageSize / 2;

/** The part of getStats() that is used here; lmdb's types do not describe it. */
interface PageStats {
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
}

/**
 * Throws DISK_FULL if the disk is nearly full and the store at `path` cannot take these writes to `data`. LMDB would refuse
 * them too, but lmdb 3.5 sometimes crashes the process then. `pendingBytes` is the size of the additions that are not on disk
 * yet, because they may share a commit with these. Returns the size of the additions among these writes.
 *
 * Additions stop while some space is left, so that records can still be changed and deleted.
 */
export function refuseIfDiskFull(
  path: string,
  root: RootDatabase,
  { data, meta }: { readonly data: Database<string, string>; readonly meta: Database<string, string> },
  writes: readonly (readonly [key: string, text: string | undefined])[],
  pendingBytes: number,
): number {
  const free = freeBytes(path) - pendingBytes;
  if (free >= plentyOfRoom) return 0;
  let added = 0;
  let pages = pagesOfAChange;
  for (const [key, text = ""] of writes) {
    const bytes = Buffer.byteLength(text);
    added += bytes - Buffer.byteLength(data.get(key) ?? "");
    if (bytes > largeValue) pages += Math.ceil(bytes / pageSize) + 1;
  }
  const isFull =
    added > smallGrowth ? free < added + noRoom : free < noRoom && unusedPages(root, [data, meta]) < pages;
  if (isFull) throw storeError(path, "be written", new Error("No space left on device"));
  return Math.max(added, 0);
}

/** Returns the number of pages of the file that LMDB can use again. */
function unusedPages(root: RootDatabase, tables: readonly Database[]): number {
  const { lastPageNumber, free, ...main } = root.getStats() as PageStats & {
    readonly lastPageNumber: number;
    readonly free: PageStats;
  }; // as lmdb 3.5 returns it
  const trees = [main, free, ...tables.map((table) => table.getStats() as PageStats)];
  const metaPages = 2;
  return trees.reduce(
    (left, tree) => left - tree.treeBranchPageCount - tree.treeLeafPageCount - tree.overflowPages,
    lastPageNumber + 1 - metaPages,
  );
}
