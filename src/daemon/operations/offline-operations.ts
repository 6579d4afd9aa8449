import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { checkOf, type Finding } from "../../api/index.ts";
import { checkRecords, restoreRecords } from "../../cnm/index.ts";
import { type Folders, howToStart, isWeftError, WeftError } from "../../core/index.ts";
import { diagnose } from "../../explain/index.ts";
import { LinuxFacts } from "../../facts/index.ts";
import { isMountPoint } from "../../kernel/index.ts";
import { removeTree } from "../../runtime/index.ts";
import { readConfig } from "../config.ts";

/** The result of a check of the store. */
export interface StoreReport {
  readonly schemaVersion: number;
  /** The number of commits so far. */
  readonly revision: number;
  readonly entries: number;
}

/** The names of weft's own files and folders in a daemon's two folders, which can be the same folder. */
const ownEntries =
  /^(store|etcd|containers|images|volumes|files|run|lock|drivers\.json|weft\.sock(\..*)?|discovery|starting|daemon\.log(\.1)?|gossip\.sock|backup-.*|probe-.*)$/;

/** ext4's folder for recovered files, in the top folder of a disk. */
const diskFolder = "lost+found";

/** Refuses folders with other files, because a purge removes the folders. Throws DIRECTORY_NOT_OWNED. */
export function refuseOtherFiles({ root, run }: Folders): void {
  for (const folder of [root, run]) {
    const other = foreignEntry(folder);
    if (other === undefined) continue;
    throw new WeftError("DIRECTORY_NOT_OWNED", `${folder} is not a directory of weft: it contains ${other}`);
  }
}

/**
 * Closes the state directory to other users, even if it existed before. A directory that also holds the API socket or someone else's
 * files is left alone; weft's subdirectories are private in any case.
 */
export function makeStatePrivate({ root, run }: Folders): void {
  if (!existsSync(root) || `${run}/`.startsWith(`${root}/`) || foreignEntry(root) !== undefined) return;
  chownSync(root, 0, 0);
  chmodSync(root, 0o700);
}

function foreignEntry(folder: string): string | undefined {
  return entriesOf(folder).find((name) => !ownEntries.test(name) && name !== diskFolder);
}

/** Removes a daemon's directory, except for the entry named `keep`. A mount point or symbolic link is only emptied. */
export async function removeFolder(folder: string, keep?: string): Promise<void> {
  const names = entriesOf(folder);
  const unwanted = names.filter((name) => name !== diskFolder && name !== keep);
  const isKept =
    names.some((name) => name === keep) ||
    isMountPoint(folder) ||
    lstatSync(folder, { throwIfNoEntry: false })?.isSymbolicLink();
  const paths = isKept ? unwanted.map((name) => join(folder, name)) : [folder];
  for (const path of paths) await removeTree(path);
}

/** Lists a directory. Returns nothing if it does not exist. */
export function entriesOf(folder: string): readonly string[] {
  return existsSync(folder) ? readdirSync(folder) : [];
}

/** Checks a configuration file. Throws INVALID_CONFIG. */
export async function checkConfig(file: string): Promise<void> {
  readConfig(file);
}

/** Returns the doctor's report without a daemon at `socket`: what this kernel and host offer. */
export async function examineHost(socket: string): Promise<readonly Finding[]> {
  const facts = new LinuxFacts("/proc/self/ns/net");
  try {
    return [
      ...(await diagnose(facts)),
      { ...checkOf("daemon"), Level: "note", Found: "not running", Advice: howToStart(socket) },
    ];
  } finally {
    facts.close();
  }
}

/**
 * Replaces the store with a backup, and keeps the old store next to it. Throws CONTROLLER_RUNNING, and STORE if the
 * data is not a backup.
 */
export async function restoreStore({ root, run }: Folders, backup: Uint8Array): Promise<void> {
  // LMDB can only check a file. The run directory is normally a tmpfs, which keeps this plaintext copy off the disk.
  mkdirSync(run, { recursive: true, mode: 0o755 });
  const directory = mkdtempSync(join(run, "backup-"));
  try {
    writeFileSync(join(directory, "backup"), backup);
    await restoreRecords(join(directory, "backup"), root);
  } catch (cause) {
    if (!isWeftError(cause, "STORE")) throw cause;
    throw new WeftError(
      "STORE",
      `cannot restore this file. Check that it was written by weft store backup (${cause.message.replaceAll(`${directory}/`, "")})`,
      { cause },
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Reads the whole store. A daemon may be running. Throws STORE with advice if the store is damaged. */
export async function checkStore({ root }: Folders): Promise<StoreReport> {
  const { schema, revision, entries } = await checkRecords({ root });
  return { schemaVersion: schema, revision, entries };
}
