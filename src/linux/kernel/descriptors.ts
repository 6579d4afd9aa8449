import {
  ftruncateSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  type Stats,
  statSync,
  writeSync,
} from "node:fs";
import { tryRead } from "../../core/index.ts";
import { inNetnsAt } from "./netns.ts";
import * as sys from "./syscalls.ts";

/**
 * Opens and locks a file. The lock is held until the returned descriptor is closed. Throws KernelError
 * (EWOULDBLOCK if another process holds the lock).
 */
export function lockFile(path: string): number {
  return openLocked(path, sys.O_RDWR | sys.O_CREAT);
}

/**
 * A per-network-namespace file that only root can open (mode 0600), so unprivileged users can't lock it. A
 * /proc mount in a different PID namespace has its own copy with an independent lock.
 */
const netnsLockFile = "/proc/sys/net/ipv4/tcp_fastopen_key";

/**
 * Takes an advisory lock on a network namespace, held until the returned descriptor is closed. Throws
 * KernelError (EWOULDBLOCK if another process holds the lock).
 */
export function lockNetns(netnsPath: string): number {
  return inNetnsAt(netnsPath, () => openLocked(netnsLockFile, sys.O_RDONLY));
}

/** Returns the PID of the process holding the {@link lockNetns} lock, if any. */
export function netnsLockHolder(netnsPath: string): number | undefined {
  return inNetnsAt(netnsPath, () => lockHolder(netnsLockFile));
}

/**
 * Returns the PID of the process holding the {@link lockFile} lock, or undefined if the file is unlocked or
 * the process is in another PID namespace.
 */
export function lockHolder(path: string): number | undefined {
  const file = statSync(path, { throwIfNoEntry: false });
  if (file === undefined) return undefined;
  // Line format: "1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE START END"; see proc_locks(5).
  return readFileSync("/proc/locks", "utf8")
    .split("\n")
    .filter((line) => line.includes(" FLOCK ") && line.includes(`:${file.ino} `))
    .map((line) => Number(line.trim().split(/\s+/)[4]))
    .find((pid) => pid > 0 && hasOpen(pid, file));
}

/**
 * Whether a process has a file open. /proc/locks alone isn't enough: inode numbers are only unique per file
 * system, and its device numbers don't always match stat(2), for example on btrfs.
 */
function hasOpen(pid: number, { dev, ino }: Stats): boolean {
  const dir = `/proc/${pid}/fd`;
  try {
    return readdirSync(dir).some((fd) => {
      const found = statSync(`${dir}/${fd}`, { throwIfNoEntry: false });
      return found?.dev === dev && found.ino === ino;
    });
  } catch {
    return false; // the process exited
  }
}

function openLocked(path: string, flags: number): number {
  const fd = sys.open(path, flags, 0o600);
  try {
    sys.flock(fd, sys.LOCK_EX | sys.LOCK_NB, path);
    return fd;
  } catch (error) {
    sys.close(fd);
    throw error;
  }
}

/** Writes the lock holder's PID to the lock file. */
export function writeLock(fd: number, pid: number): void {
  ftruncateSync(fd, 0);
  writeSync(fd, `${pid}\n`, 0);
}

/** Closes a file descriptor. Throws KernelError. */
export function closeFd(fd: number): void {
  sys.close(fd);
}

/**
 * Sets close-on-exec on every open file under `dir` (an absolute path), so that child processes don't inherit
 * them. Needed for files that a library opens without O_CLOEXEC, such as LMDB's data file (lmdb.h,
 * mdb_env_get_fd). Requires /proc. Throws KernelError.
 */
export function closeOnExecBelow(dir: string): void {
  for (const name of readdirSync("/proc/self/fd")) {
    const target = tryRead(() => readlinkSync(`/proc/self/fd/${name}`)); // it may have been closed since
    if (target?.startsWith(`${dir}/`)) sys.setCloseOnExec(Number(name), true);
  }
}
