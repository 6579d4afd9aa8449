import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  realpathSync,
  rmSync,
  unlinkSync,
} from "node:fs";
import { isMainThread } from "node:worker_threads";
import { WeftError } from "../core/index.ts";
import { isKernelError } from "./kernel-error.ts";
import * as sys from "./syscalls.ts";
import { mountNetnsWithOwner } from "./user-namespace.ts";

/** The calling thread's own namespace. /proc/self would be the main thread's. */
const ownNetns = "/proc/thread-self/ns/net";

/** Opens the network namespace at `path`, which is `/proc/PID/ns/net` or a bind mount of it. Throws KernelError. */
export function openNetns(path: string): number {
  return sys.open(path, sys.O_RDONLY);
}

/**
 * Runs `work` with the calling thread in the network namespace of the descriptor `fd`, and returns the thread to its
 * own namespace. Sockets and files below /proc/sys/net that `work` opens belong to the other namespace for good.
 *
 * `work` must be synchronous, because other JavaScript would run in the wrong namespace. The main thread's own
 * namespace must stay the same while the process lives.
 *
 * Throws KernelError when the thread cannot enter the namespace. Aborts the process when the thread cannot return:
 * whatever it did next would happen in the wrong namespace.
 */
export function inNetns<T>(fd: number, work: () => T): T {
  return elsewhere(() => sys.setns(fd, sys.CLONE_NEWNET, `network namespace fd ${fd}`), work);
}

/** Like {@link inNetns}, for the namespace at `path`. */
export function inNetnsAt<T>(path: string, work: () => T): T {
  const fd = openNetns(path);
  try {
    return inNetns(fd, work);
  } finally {
    sys.close(fd);
  }
}

/**
 * Runs `work` with the calling thread in a new network namespace that is mounted nowhere. Once `work` has closed what
 * it opened there, the kernel deletes the namespace in the background, even if the process is killed. Otherwise like
 * {@link inNetns}.
 */
export function inNewNetns<T>(work: () => T): T {
  return elsewhere(() => sys.unshare(sys.CLONE_NEWNET), work);
}

/**
 * Descriptor of the main thread's own namespace. It is opened on first use and kept, because opening it takes half the
 * time of a visit to another namespace. Other threads keep none: nobody would close it when they end.
 */
let home: number | undefined;
let isAway = false;

/**
 * Calls `enter` to switch to another namespace, runs `work` there, and returns the thread to the namespace it was in.
 */
function elsewhere<T>(enter: () => void, work: () => T): T {
  const isKept = isMainThread && !isAway;
  const back = (isKept ? home : undefined) ?? sys.open(ownNetns, sys.O_RDONLY);
  if (isKept) home = back;
  const wasAway = isAway;
  try {
    enter();
    isAway = true;
    try {
      return work();
    } finally {
      returnTo(back);
      isAway = wasAway;
    }
  } finally {
    if (!isKept) sys.close(back);
  }
}

function returnTo(back: number): void {
  try {
    sys.setns(back, sys.CLONE_NEWNET, "own network namespace");
  } catch (error) {
    process.stderr.write(`weft: cannot return to the own network namespace: ${String(error)}\n`);
    process.abort();
  }
}

/**
 * Creates a network namespace and keeps it alive by a bind mount at `path`, until {@link removeNetns}. The folder must
 * be a private mount ({@link mountPrivateFolder}); otherwise other mount namespaces keep the namespace alive. Throws
 * KernelError, EEXIST when the file exists; nothing is created then.
 *
 * With `userNamespace`, it belongs to a new user namespace, whose capabilities count in no other network namespace.
 */
export function createNetns(path: string, { userNamespace = false } = {}): void {
  sys.close(sys.open(path, sys.O_RDONLY | sys.O_CREAT | sys.O_EXCL, 0o400));
  try {
    if (userNamespace) mountNetnsWithOwner(path);
    else inNewNetns(() => sys.mount(ownNetns, path, "none", sys.MS_BIND, null));
  } catch (error) {
    unlinkSync(path);
    throw error;
  }
}

/**
 * Unmounts the namespace at `path` and removes the file. The kernel deletes the namespace with its links in the
 * background, once no process and no other mount uses it. Does nothing if the path does not exist.
 */
export function removeNetns(path: string): void {
  try {
    sys.umount(path, sys.MNT_DETACH);
  } catch (error) {
    // EINVAL: the file is not a mount point, as after a reboot. ENOENT: it is already gone.
    if (!isKernelError(error, "EINVAL", "ENOENT")) throw error;
  }
  rmSync(path, { force: true });
}

/**
 * Whether a namespace is mounted at `path`. After a reboot, the path is a plain file. Throws KernelError when it cannot
 * tell, for example because the process has no descriptor left. If it returned false then, the caller would replace a
 * namespace that exists.
 */
export function isNetns(path: string): boolean {
  let fd: number;
  try {
    fd = openNetns(path);
  } catch (error) {
    if (isKernelError(error, ...nothingThere)) return false;
    throw error;
  }
  try {
    return identityIfNetns(fd) !== undefined;
  } finally {
    sys.close(fd);
  }
}

/** Errors of {@link openNetns} for a file that does not exist. */
export const nothingThere = ["ENOENT", "ENOTDIR"] as const;

let nsfsDevice: number | undefined;

/** Returns the device number of nsfs, the file system of all namespace files. */
function netnsDevice(): number {
  if (nsfsDevice === undefined) {
    const fd = openSync(ownNetns, "r");
    nsfsDevice = fstatSync(fd).dev;
    closeSync(fd);
  }
  return nsfsDevice;
}

/**
 * Returns the device and inode number of the namespace at `path`. No two namespaces that exist at the same time have
 * the same numbers. Throws KernelError.
 */
export function netnsIdentity(path: string): string {
  const fd = openNetns(path);
  try {
    return netnsIdentityOfFd(fd);
  } finally {
    sys.close(fd);
  }
}

/**
 * Returns an identity of the namespace at `path` that no other namespace has, not even after a reboot:
 * `BOOT/DEVICE:INODE`. Paths and numbers alone are used again after a reboot. Throws KernelError.
 */
export function lastingNetnsIdentity(path: string): string {
  const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  return `${boot}/${netnsIdentity(path)}`;
}

/** Like {@link netnsIdentity}, for an open namespace. */
export function netnsIdentityOfFd(fd: number): string {
  const { dev, ino } = fstatSync(fd, { bigint: true });
  return `${dev}:${ino}`;
}

/** Like {@link netnsIdentityOfFd}, but returns undefined if the open file is not a namespace. */
export function identityIfNetns(fd: number): string | undefined {
  const { dev, ino } = fstatSync(fd, { bigint: true });
  return Number(dev) === netnsDevice() ? `${dev}:${ino}` : undefined;
}

/**
 * Creates the folder `path` (mode 0700) and mounts a private tmpfs on it, unless it is a mount point already. Bind
 * mounts below it then stay in this mount namespace, although systemd makes / a shared mount. Throws KernelError.
 */
export function mountPrivateFolder(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  if (!isMountPoint(path))
    sys.mount("weft", path, "tmpfs", sys.MS_NOSUID | sys.MS_NODEV | sys.MS_NOEXEC, "mode=0700");
  // An existing mount needs this too: the process that mounted it may have been killed before this step.
  sys.mount(null, path, null, sys.MS_PRIVATE, null);
}

/** Unmounts what {@link mountPrivateFolder} mounted, with everything below it, and removes the folder. */
export function unmountPrivateFolder(path: string): void {
  if (isMountPoint(path)) sys.umount(path, sys.MNT_DETACH);
  rmSync(path, { recursive: true, force: true });
}

/** Whether `path` is a mount point in this mount namespace. */
export function isMountPoint(path: string): boolean {
  if (!existsSync(path)) return false;
  const wanted = realpathSync(path) // the kernel lists mounts without symbolic links
    .replaceAll("\\", "\\134")
    .replaceAll(" ", "\\040")
    .replaceAll("\t", "\\011")
    .replaceAll("\n", "\\012");
  return readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .some((line) => line.split(" ")[4] === wanted);
}

/** Bits of CapEff for the capabilities without which weft cannot work (include/uapi/linux/capability.h). */
const requiredCapabilities = { CAP_NET_ADMIN: 1n << 12n, CAP_SYS_ADMIN: 1n << 21n } as const;

/**
 * Throws ROOT_REQUIRED unless this process runs as root and may change networks (CAP_NET_ADMIN), namespaces and mounts
 * (CAP_SYS_ADMIN). Root in a container usually lacks these capabilities.
 */
export function requireRoot(): void {
  if (process.geteuid?.() !== 0)
    throw new WeftError(
      "ROOT_REQUIRED",
      "weft needs root to create network namespaces: run this program as root",
    );
  const hex = /^CapEff:\s*([0-9a-f]+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  const effective = BigInt(`0x${hex}`);
  const missing = Object.entries(requiredCapabilities).filter(([, bit]) => (effective & bit) === 0n);
  if (missing.length === 0) return;
  throw new WeftError(
    "ROOT_REQUIRED",
    `weft needs ${missing.map(([name]) => name).join(" and ")}, which root does not have here: give this container or service the missing capabilities`,
  );
}
