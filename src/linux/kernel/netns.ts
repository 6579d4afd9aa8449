import {
  existsSync,
  fstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  unlinkSync,
} from "node:fs";
import { realpath } from "node:fs/promises";
import { dirname } from "node:path";
import { isMainThread } from "node:worker_threads";
import { WeftError } from "../../core/index.ts";
import { isKernelError, unlessErrno } from "./kernel-error.ts";
import * as sys from "./syscalls.ts";
import { mountNetnsWithOwner } from "./user-namespace.ts";

/** The calling thread's namespace. /proc/self would refer to the main thread instead. */
const ownNetns = "/proc/thread-self/ns/net";

/**
 * Opens the network namespace at `path`, which is `/proc/PID/ns/net` or a bind mount of it. Throws
 * KernelError.
 */
export function openNetns(path: string): number {
  return sys.open(path, sys.O_RDONLY);
}

/**
 * Runs `work` with the calling thread in the network namespace `fd`, then switches back. Sockets and
 * /proc/sys/net files opened by `work` stay bound to that namespace.
 *
 * `work` must be synchronous, so that no other JavaScript runs in the wrong namespace. The main thread's
 * original namespace is cached and must never change.
 *
 * Throws KernelError if the namespace can't be entered. Aborts the process if the thread can't switch back,
 * since everything afterward would run in the wrong namespace.
 */
export function inNetns<T>(fd: number, work: () => T): T {
  return switchNetns(() => sys.setns(fd, sys.CLONE_NEWNET, `network namespace fd ${fd}`), work);
}

/** Like {@link inNetns}, for the namespace at `path`. */
export function inNetnsAt<T>(path: string, work: () => T): T {
  using netns = sys.own(openNetns(path));
  return inNetns(netns.fd, work);
}

/**
 * Like {@link inNetns}, but uses a new anonymous namespace. The kernel destroys it in the background once
 * everything opened in it is closed, even if the process is killed.
 */
export function inNewNetns<T>(work: () => T): T {
  return switchNetns(() => sys.unshare(sys.CLONE_NEWNET), work);
}

/**
 * Cached descriptor for the main thread's original namespace, since opening it accounts for half the cost of
 * a namespace switch. Worker threads don't cache theirs, because it would leak when they exit.
 */
let mainNetnsFd: number | undefined;
let isSwitched = false;

/** Switches namespaces by calling `enter`, runs `work`, and restores the previous namespace. */
function switchNetns<T>(enter: () => void, work: () => T): T {
  const useCache = isMainThread && !isSwitched;
  const savedFd = (useCache ? mainNetnsFd : undefined) ?? sys.open(ownNetns, sys.O_RDONLY);
  if (useCache) mainNetnsFd = savedFd;
  const wasSwitched = isSwitched;
  try {
    enter();
    isSwitched = true;
    try {
      return work();
    } finally {
      returnToNamespace("network", savedFd);
      isSwitched = wasSwitched;
    }
  } finally {
    if (!useCache) sys.close(savedFd);
  }
}

/** Aborts the process on failure, because it is unsafe to continue on a container's network or files. */
export function returnToNamespace(kind: "network" | "mount", savedFd: number): void {
  try {
    sys.setns(savedFd, kind === "network" ? sys.CLONE_NEWNET : sys.CLONE_NEWNS, `own ${kind} namespace`);
  } catch (error) {
    process.stderr.write(`weft: cannot return to the original ${kind} namespace: ${String(error)}\n`);
    process.abort();
  }
}

/**
 * Creates a network namespace and pins it with a bind mount at `path` until {@link removeNetns} is called.
 * The directory must be a private mount ({@link mountPrivateDir}), or other mount namespaces would keep the
 * network namespace alive. On failure, cleans up and throws KernelError (EEXIST if the file exists).
 *
 * If `userNamespace` is set, the network namespace is owned by a new user namespace, whose capabilities don't
 * apply to any other network namespace.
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
 * Unmounts the namespace at `path` and removes the file. The kernel deletes the namespace with its links in
 * the background, once no process and no other mount uses it. Does nothing if the path does not exist.
 */
export function removeNetns(path: string): void {
  // EINVAL: the file is not a mount point, as after a reboot. ENOENT: it is already gone.
  unlessErrno(["EINVAL", "ENOENT"], () => sys.umount(path, sys.MNT_DETACH));
  rmSync(path, { force: true });
}

/**
 * Whether a namespace is mounted at `path`, as opposed to a plain file left after a reboot. Throws
 * KernelError if the check itself fails, for example because the process is out of file descriptors.
 * Returning false in that case would make the caller replace a live namespace.
 */
export function isNetns(path: string): boolean {
  using file = unlessErrno(notFoundErrnos, () => sys.own(openNetns(path)));
  return file !== undefined && identityIfNetns(file.fd) !== undefined;
}

/** Errors from {@link openNetns} that mean the path doesn't exist. */
export const notFoundErrnos = ["ENOENT", "ENOTDIR"] as const;

let nsfsDevice: number | undefined;

/** Returns the device number of nsfs, the file system that backs namespace files. */
function netnsDevice(): number {
  nsfsDevice ??= statSync(ownNetns).dev;
  return nsfsDevice;
}

/** Returns a namespace's `DEVICE:INODE`, which is unique among live namespaces. Throws KernelError. */
export function netnsIdentity(path: string): string {
  using netns = sys.own(openNetns(path));
  return netnsIdentityOfFd(netns.fd);
}

/**
 * Returns `BOOT/DEVICE:INODE` for the namespace at `path`. The boot ID keeps it from matching a namespace
 * that reuses the same path and inode after a reboot. Throws KernelError.
 */
export function durableNetnsIdentity(path: string): string {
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
 * Creates the directory `path` (mode 0700) and mounts a private tmpfs on it, unless it is already a mount
 * point. This keeps bind mounts under it from propagating to other mount namespaces, even though systemd
 * makes / a shared mount. Throws KernelError.
 */
export function mountPrivateDir(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  if (!isMountPoint(path))
    sys.mount("weft", path, "tmpfs", sys.MS_NOSUID | sys.MS_NODEV | sys.MS_NOEXEC, "mode=0700");
  // Make an existing mount private too, in case its creator was killed before doing so.
  sys.mount(null, path, null, sys.MS_PRIVATE, null);
}

/** Undoes {@link mountPrivateDir}, unmounting everything under it and removing the directory. */
export function unmountPrivateDir(path: string): void {
  if (isMountPoint(path)) sys.umount(path, sys.MNT_DETACH);
  rmSync(path, { recursive: true, force: true });
}

/** Lists the mounts in this mount namespace (proc_pid_mountinfo(5)). */
export function listMounts() {
  const lines = readFileSync("/proc/self/mountinfo", "utf8").trimEnd().split("\n");
  return lines.map((line) => {
    const [id, , , , escaped = "", options = "", ...rest] = line.split(" ");
    const point = escaped.replaceAll(/\\(\d{3})/g, (_, code) =>
      String.fromCharCode(Number.parseInt(code, 8)),
    );
    return { id, point, options: options.split(","), type: rest[rest.indexOf("-") + 1] ?? "" };
  });
}

/** Returns the type of the file system, such as `nfs4`, that holds the absolute `path` or would once it is created. */
export async function fileSystemOf(path: string): Promise<string> {
  const real = await realpath(path).catch(() => undefined); // the parent decides for a missing path
  if (real === undefined) return fileSystemOf(dirname(path));
  const holders = listMounts().filter(({ point }) => point === "/" || `${real}/`.startsWith(`${point}/`));
  // The sort is stable, and a mount hides earlier ones at the same point.
  return holders.sort((a, b) => a.point.length - b.point.length).at(-1)?.type ?? "";
}

/** Whether `path` is a mount point in this mount namespace. */
export function isMountPoint(path: string): boolean {
  if (!existsSync(path)) return false;
  const wanted = realpathSync(path); // mountinfo paths have symlinks resolved
  return listMounts().some(({ point }) => point === wanted);
}

/** CapEff bits for the capabilities that weft requires (include/uapi/linux/capability.h). */
const requiredCapabilities = { CAP_NET_ADMIN: 1n << 12n, CAP_SYS_ADMIN: 1n << 21n } as const;

/**
 * Throws ROOT_REQUIRED unless the process runs as root with CAP_NET_ADMIN (for networking) and CAP_SYS_ADMIN
 * (for namespaces and mounts). Root in a container usually has neither.
 */
export function requireRoot(): void {
  if (process.geteuid?.() !== 0)
    throw new WeftError("ROOT_REQUIRED", "weft needs root to create network namespaces. Run it as root");
  const hex = /^CapEff:\s*([0-9a-f]+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  const effective = BigInt(`0x${hex}`);
  const missing = Object.entries(requiredCapabilities).filter(([, bit]) => (effective & bit) === 0n);
  if (missing.length > 0)
    throw new WeftError(
      "ROOT_REQUIRED",
      `weft is running as root but without ${missing.map(([name]) => name).join(" and ")}. Grant the missing capabilities to the container or service that runs it`,
    );
  try {
    inNetnsAt(ownNetns, () => {});
  } catch (cause) {
    if (!isKernelError(cause, "EPERM")) throw cause;
    const message =
      "weft is root only in a user namespace that does not own this network. Run it as the host's root";
    throw new WeftError("ROOT_REQUIRED", message, { cause });
  }
}
