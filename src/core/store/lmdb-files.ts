import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { openDescriptor, syncDir } from "../index.ts";

/** The files that LMDB keeps in a database directory. */
export const dataFile = "data.mdb";
export const lockFile = "lock.mdb";

/**
 * Byte offsets within an LMDB meta page: magic number, version, page size, the two tree roots, and the commit
 * count (lmdb-js 3.5: dependencies/lmdb/libraries/liblmdb/mdb.c, struct MDB_meta). A file starts with two
 * meta pages, which commits update alternately.
 */
const header = {
  bytes: 160,
  magicAt: 24,
  versionAt: 28,
  pageSizeAt: 48,
  rootsAt: [88, 136],
  commitsAt: 152,
  magic: 0xbeefc0de,
  version: 2,
} as const;

/**
 * Durably creates the database directory (mode 0700) and files (mode 0600) if they are missing. The files are
 * created here because LMDB would make them world-readable. It treats an empty file as a new database.
 */
export function prepareDir(path: string): void {
  const dir = resolve(path);
  const first = mkdirSync(dir, { recursive: true, mode: 0o700 });
  const missing = [dataFile, lockFile].map((name) => join(dir, name)).filter((file) => !existsSync(file));
  for (const file of missing) closeSync(openSync(file, "a", 0o600));
  if (missing.length > 0) syncDir(dir);
  if (first === undefined) return;
  // Each new directory is an entry in its parent, so sync every ancestor up to the first one that already
  // existed.
  for (let made = dir; made.length >= first.length; made = dirname(made)) syncDir(dirname(made));
}

/**
 * Throws if the files are inaccessible or the data file is not an LMDB database. Without this check, lmdb 3.5
 * would crash with SIGSEGV. A partially created data file is emptied so that LMDB reinitializes it.
 */
export function checkFiles(path: string): void {
  // Use access(2) rather than open(2). Closing any descriptor for the lock file would release all of this
  // process's POSIX locks on it, which LMDB relies on to detect other open handles.
  accessSync(join(path, lockFile), constants.R_OK | constants.W_OK);
  using file = openDescriptor(join(path, dataFile), "r+");
  if (fstatSync(file.fd).size > 0 && !isComplete(file.fd, dataFile)) ftruncateSync(file.fd);
}

/** Whether the directory holds a database, even a corrupt one. A partially created one does not count. */
export function hasDatabase(path: string): boolean {
  const file = join(path, dataFile);
  if (!existsSync(file)) return false;
  try {
    using data = openDescriptor(file, "r");
    return fstatSync(data.fd).size > 0 && isComplete(data.fd, dataFile);
  } catch {
    return true; // opening it will report the error
  }
}

/** Throws if the file at `path` is truncated or is not an LMDB database. */
export function checkDataFile(path: string): void {
  using file = openDescriptor(path, "r");
  if (!isComplete(file.fd, path)) throw new Error(`${path} is incomplete: its creation was interrupted`);
}

/** Returns false if the file was only partially created. Throws if it is truncated or not LMDB. */
function isComplete(fd: number, name: string): boolean {
  const first = metaAt(fd, 0, name);
  const { size } = fstatSync(fd);
  // Both meta pages are written together, before any commit.
  if (size < 2 * first.pageSize) {
    if (first.commits > 0n) throw new Error(`${name} is truncated. Restore from a backup`);
    return false;
  }
  const second = metaAt(fd, first.pageSize, name);
  const { roots, pageSize } = second.commits > first.commits ? second : first;
  const pages = BigInt(Math.floor(size / pageSize));
  // An empty tree has no root page. Only the roots are checked here; `checkStore` covers the other pages.
  if (roots.some((root) => root !== noPage && root >= pages))
    throw new Error(`${name} is truncated. Restore from a backup`);
  return true;
}

const noPage = 2n ** 64n - 1n;

/** Reads one of the two meta pages. Throws if its magic number or version is wrong. */
function metaAt(fd: number, at: number, name: string) {
  const bytes = Buffer.alloc(header.bytes);
  const read = readSync(fd, bytes, 0, header.bytes, at);
  // LMDB uses host byte order, and all of its Node builds are little-endian.
  if (read < header.bytes || bytes.readUInt32LE(header.magicAt) !== header.magic) {
    throw new Error(`${name} is not an LMDB database. Restore from a backup`);
  }
  const version = bytes.readUInt16LE(header.versionAt);
  if (version !== header.version) {
    throw new Error(`${name} has LMDB format version ${version}, expected ${header.version}`);
  }
  return {
    pageSize: bytes.readUInt32LE(header.pageSizeAt),
    roots: header.rootsAt.map((offset) => bytes.readBigUInt64LE(offset)),
    commits: bytes.readBigUInt64LE(header.commitsAt),
  };
}
