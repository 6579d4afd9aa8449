// Compares a small tree of files on a client with one on a node.

import { createHash } from "node:crypto";
import { posix } from "node:path";

/** The size limit of an uploaded tree, in bytes. Leaves room for base64 encoding within the limit of a config. */
export const maxTreeBytes = 512 * 1024;
/** How much each file or directory counts toward {@link maxTreeBytes}, besides its path and content. */
export const treeEntryBytes = 64;

/** `Path` is relative to the root, and empty if the root is a file. `Data` is base64, and absent for a directory. */
export interface TreeEntry {
  readonly Path: string;
  readonly Data?: string | undefined;
}

/** Files that only keep a directory in version control, or that a desktop left there. */
const placeholder =
  /^(\.git(keep|ignore)|\.keep|\.placeholder|\.empty|\.DS_Store|Thumbs\.db|README(\.md|\.txt)?)$/i;

/** Returns a tree's files, without placeholders. */
export function treeFiles(entries: readonly TreeEntry[]): readonly TreeEntry[] {
  return entries.filter(({ Path, Data }) => Data !== undefined && !placeholder.test(posix.basename(Path)));
}

/** Returns a digest of a tree's file names and contents, or undefined if it has nothing but placeholders. */
export function treeDigest(entries: readonly TreeEntry[]): string | undefined {
  const files = treeFiles(entries).map(({ Path, Data }) => `${Path}\0${Data}\0`);
  return files.length === 0 ? undefined : createHash("sha256").update(files.sort().join("")).digest("hex");
}
