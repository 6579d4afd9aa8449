import { readFileSync, readlinkSync, statSync, writeFileSync } from "node:fs";
import { asKernelError, isKernelError, KernelError, unlessErrno } from "./kernel-error.ts";
import * as sys from "./syscalls.ts";

/** The initial user namespace has a fixed inode number (PROC_USER_INIT_INO in include/linux/proc_ns.h). */
const initialUserNamespace = 0xeffffffd;

/** Whether weft itself runs in a user namespace, as it does in an unprivileged LXC container. */
export function runsInUserNamespace(): boolean {
  const own = statSync("/proc/self/ns/user", { throwIfNoEntry: false });
  return own !== undefined && own.ino !== initialUserNamespace;
}

/** Returns the ranges of user or group IDs that exist in this process's user namespace. */
export function mappedIds(map: "uid_map" | "gid_map"): readonly { first: number; size: number }[] {
  if (!runsInUserNamespace()) return [{ first: 0, size: 2 ** 32 - 1 }];
  const lines = readFileSync(`/proc/self/${map}`, "utf8").matchAll(/(\d+) +\d+ +(\d+)/g);
  return Array.from(lines, ([, first, size]) => ({ first: Number(first), size: Number(size) }));
}

/**
 * Creates a network namespace owned by a new user namespace and bind-mounts it at `path`. The user namespace
 * lives as long as the network namespace. Throws KernelError.
 */
export function mountNetnsWithOwner(path: string): void {
  // A multithreaded process can't enter a new user namespace, so create it in a short-lived child.
  const child = startChild();
  try {
    for (const map of ["uid_map", "gid_map"] as const) {
      // Every ID maps to itself, which preserves file ownership.
      const lines = mappedIds(map).map(({ first, size }) => `${first} ${first} ${size}\n`);
      writeFileSync(`/proc/${child}/${map}`, lines.join(""));
    }
    sys.mount(`/proc/${child}/ns/net`, path, "none", sys.MS_BIND, null);
  } catch (error) {
    throw asKernelError(error, "write", "the id maps of a user namespace");
  } finally {
    sys.killIdleChild(child);
  }
}

function startChild(): number {
  try {
    return sys.startIdleChild(sys.CLONE_NEWUSER | sys.CLONE_NEWNET);
  } catch (error) {
    if (!isKernelError(error, "EPERM", "ENOSPC", "EINVAL")) throw error;
    const words =
      "containers with NET_ADMIN require a user namespace. Raise the user.max_user_namespaces sysctl, and run weft outside a chroot and without RestrictNamespaces=";
    throw new KernelError({ errno: error.errno, call: "clone", object: "a user namespace", words });
  }
}

/** Whether `path` is a namespace owned by a descendant of our user namespace. Throws KernelError. */
export function hasOwnUserNamespace(path: string): boolean {
  // ENOTTY: the file is not a namespace. EPERM: its owner is not a descendant of our user namespace.
  using owner = unlessErrno(["ENOTTY", "EPERM"], () => sys.own(openOwnerOfNetns(path)));
  if (owner === undefined) return false;
  return readlinkSync(`/proc/self/fd/${owner.fd}`) !== readlinkSync("/proc/self/ns/user");
}

/** Opens the user namespace that owns the network namespace at `path`. Throws KernelError. */
export function openOwnerOfNetns(path: string): number {
  using netns = sys.own(sys.open(path, sys.O_RDONLY));
  return sys.openOwningNamespace(netns.fd, path);
}
