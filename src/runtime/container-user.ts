import { closeSync, fstatSync, readSync } from "node:fs";
import { WeftError } from "../core/index.ts";
import { isKernelError, sys } from "../kernel/index.ts";

/** A user and its groups, as found in the user files. */
export interface FoundUser {
  readonly uid: number;
  readonly gid: number;
  /** Supplementary groups, first `gid`. Otherwise a set-gid program could shed that group (CVE-2022-36109). */
  readonly groups: readonly number[];
  readonly home: string;
}

/** The contents of /etc/passwd and /etc/group. */
export interface UserFiles {
  readonly passwd: string;
  readonly group: string;
}

/** The largest user file that is read, in bytes. */
const longestFile = 1024 * 1024;

/**
 * Reads /etc/passwd and /etc/group below `root`. An attacker may control that folder, so symbolic links cannot lead out
 * of it, and opening a file never blocks. Only a regular file is opened, because opening a device can already have an effect.
 * A missing file counts as empty. Throws INVALID_COMMAND for anything but a regular file of up to 1 MiB. The OCI runtime reads these
 * files too, and would wait for ever on a FIFO.
 */
export function readUserFiles(root: string): UserFiles {
  const folder = sys.open(root, sys.O_PATH);
  try {
    return { passwd: textIn(folder, "etc/passwd"), group: textIn(folder, "etc/group") };
  } finally {
    sys.close(folder);
  }
}

function textIn(folder: number, path: string): string {
  let fd: number;
  try {
    fd = sys.openInRoot(folder, path, sys.O_PATH);
  } catch (error) {
    if (isKernelError(error, "ENOENT", "ENOTDIR")) return "";
    throw unreadable(path, error);
  }
  try {
    const found = fstatSync(fd);
    if (!found.isFile() || found.size > longestFile) throw unreadable(path);
    return firstBytes(fd, found.size, path).toString();
  } finally {
    closeSync(fd);
  }
}

/** Reads the file of an O_PATH descriptor. A container can let the file grow meanwhile, or hold a lease on it, which blocks a usual open. */
function firstBytes(pathFd: number, length: number, path: string): Buffer {
  let fd: number;
  try {
    fd = sys.open(`/proc/self/fd/${pathFd}`, sys.O_RDONLY | sys.O_NONBLOCK);
  } catch (error) {
    throw unreadable(path, error);
  }
  try {
    const bytes = Buffer.alloc(length);
    return bytes.subarray(0, readSync(fd, bytes, 0, length, 0));
  } finally {
    closeSync(fd);
  }
}

function unreadable(path: string, cause?: unknown): WeftError {
  return new WeftError(
    "INVALID_COMMAND",
    `cannot look up users: /${path} in the sandbox is not a regular file of at most 1 MiB`,
    cause === undefined ? {} : { cause },
  );
}

/** The highest user or group id that Docker accepts (moby/sys: user/user.go, maxID). */
const highestId = 2 ** 31 - 1;

/**
 * Looks up `NAME|UID[:GROUP|GID]` by Docker's rules (moby/sys: user/user.go, GetExecUser). A numeric user needs no
 * entry in the files; without an entry its group is 0. When a group is given, the user is in no other group. Throws
 * INVALID_COMMAND.
 */
export function findUser(text: string, files: UserFiles): FoundUser {
  const [userText = "", groupText = ""] = text.split(":");
  const wanted = userText === "" ? "0" : userText;
  // Fields of passwd(5): name, password, uid, gid, comment, home, shell.
  const entry = entriesOf(files.passwd).find(([name, , uid]) => name === wanted || uid === wanted);
  const uid = idOf(entry?.[2] ?? wanted);
  if (uid === undefined) throw unknown("user", wanted, "passwd");
  const home = entry?.[5] || "/";
  const gid = groupText === "" ? (idOf(entry?.[3] ?? "0") ?? 0) : findGroup(groupText, files);
  const others = groupText === "" && entry?.[0] !== undefined ? groupsOf(entry[0], files) : [];
  return { uid, gid, groups: [...new Set([gid, ...others])], home };
}

function findGroup(wanted: string, { group }: UserFiles): number {
  const entry = entriesOf(group).find(([name, , gid]) => name === wanted || gid === wanted);
  const gid = idOf(entry?.[2] ?? wanted);
  if (gid === undefined) throw unknown("group", wanted, "group");
  return gid;
}

/** Returns the ids of a user's groups. Fields of group(5): name, password, gid, members. */
function groupsOf(user: string, { group }: UserFiles): number[] {
  return entriesOf(group)
    .filter(([, , , members = ""]) => members.split(",").includes(user))
    .flatMap(([, , gid = ""]) => idOf(gid) ?? []);
}

function entriesOf(text: string): string[][] {
  return text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => line.split(":"));
}

function idOf(text: string): number | undefined {
  if (!/^\d+$/.test(text)) return undefined;
  const id = Number(text);
  if (id <= highestId) return id;
  throw new WeftError("INVALID_COMMAND", `uids and gids must be in range 0-${highestId}: ${text} is not`);
}

function unknown(what: string, name: string, file: string): WeftError {
  return new WeftError(
    "INVALID_COMMAND",
    `unable to find ${what} ${name}: no matching entries in ${file} file`,
  );
}
