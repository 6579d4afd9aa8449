import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempDisposableSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import type { Finding } from "../../api/index.ts";
import { removeTree } from "../../containers/runtime/index.ts";
import { type Dirs, isWeftError, listDir, systemClock, WeftError } from "../../core/index.ts";
import { diagnose, ruleSets } from "../../diagnostics/index.ts";
import { LinuxFacts } from "../../linux/facts/index.ts";
import { isMountPoint, requireRoot } from "../../linux/kernel/index.ts";
import { checkRecords, restoreRecords } from "../../network/cnm/index.ts";
import { validateRecords } from "../stored-records.ts";

/** The result of a store integrity check. */
export interface StoreReport {
  readonly schemaVersion: number;
  /** The number of commits so far. */
  readonly revision: number;
  readonly entries: number;
}

/**
 * Matches the entries that weft creates in its root and run directories. The two may be the same directory.
 */
const ownEntries =
  /^(store|etcd|containers|images|shipped|volumes|files|run|lock|drivers\.json|(weft|read)\.sock(\..*)?|discovery|starting|daemon\.log(\.1)?|backup-.*|probe-.*)$/;

/** Present when the directory is the root of an ext4 file system. Never deleted. */
const lostAndFound = "lost+found";

/** Throws DIRECTORY_NOT_OWNED if a directory contains unrelated files, which a purge would delete. */
export function assertNoForeignFiles({ root, run }: Dirs): void {
  for (const dir of [root, run]) {
    const other = foreignEntry(dir);
    if (other === undefined) continue;
    throw new WeftError("DIRECTORY_NOT_OWNED", `${dir} is not a weft directory: it contains ${other}`);
  }
}

/**
 * Makes the state directory accessible only to root, even if the directory already existed. Does nothing if
 * it also holds the API socket or unrelated files. weft's subdirectories are always private.
 */
export function makeStatePrivate({ root, run }: Dirs): void {
  if (!existsSync(root) || `${run}/`.startsWith(`${root}/`) || foreignEntry(root) !== undefined) return;
  chownSync(root, 0, 0);
  chmodSync(root, 0o700);
}

function foreignEntry(dir: string): string | undefined {
  return listDir(dir).find((name) => !ownEntries.test(name) && name !== lostAndFound);
}

/** Removes a daemon directory, except for the entry `keep`. A mount point or symlink is emptied. */
export async function removeDir(dir: string, keep?: string): Promise<void> {
  const names = listDir(dir);
  const unwanted = names.filter((name) => name !== lostAndFound && name !== keep);
  const isKept =
    names.some((name) => name === keep) ||
    isMountPoint(dir) ||
    lstatSync(dir, { throwIfNoEntry: false })?.isSymbolicLink();
  const paths = isKept ? unwanted.map((name) => join(dir, name)) : [dir];
  for (const path of paths) await removeTree(path);
}

/** Runs the kernel and host checks of `weft doctor` without a daemon. Throws ROOT_REQUIRED or KernelError. */
export async function examineHost(): Promise<readonly Finding[]> {
  requireRoot();
  using facts = new LinuxFacts("/proc/self/ns/net", undefined, systemClock, ruleSets);
  return await diagnose(facts);
}

/**
 * Replaces the store with a backup, and keeps the old store next to it. Throws CONTROLLER_RUNNING, and STORE
 * if the data is not a backup.
 */
export async function restoreStore({ root, run }: Dirs, backup: Uint8Array): Promise<void> {
  // LMDB can only check a file. The run directory is normally a tmpfs, which keeps this plaintext copy off
  // the disk.
  mkdirSync(run, { recursive: true, mode: 0o755 });
  using directory = mkdtempDisposableSync(join(run, "backup-"));
  try {
    writeFileSync(join(directory.path, "backup"), backup);
    await restoreRecords(join(directory.path, "backup"), root, validateRecords);
  } catch (cause) {
    if (!isWeftError(cause, "STORE")) throw cause;
    throw new WeftError(
      "STORE",
      `cannot restore this file. Check that it was written by weft store backup (${cause.message.replaceAll(`${directory.path}/`, "")})`,
      { cause },
    );
  }
}

/** Validates the whole store, even while a daemon runs. Throws whatever would keep this version from opening it. */
export async function checkStore({ root }: Dirs): Promise<StoreReport> {
  const { schema, revision, entries } = await checkRecords({ root }, validateRecords);
  return { schemaVersion: schema, revision, entries };
}
