import { readlinkSync, writeFileSync } from "node:fs";
import { isKernelError, KernelError } from "./kernel-error.ts";
import { asKernelError } from "./native/files.ts";
import * as sys from "./syscalls.ts";

/** Size of the UID and GID maps. Every ID maps to itself, which preserves file ownership. */
export const mappedIds = 2 ** 32 - 1;

/**
 * Creates a network namespace owned by a new user namespace and bind-mounts it at `path`. The user namespace
 * lives as long as the network namespace. Throws KernelError.
 */
export function mountNetnsWithOwner(path: string): void {
  // A multithreaded process can't enter a new user namespace, so create it in a short-lived child.
  const child = startChild();
  try {
    for (const map of ["uid_map", "gid_map"]) writeFileSync(`/proc/${child}/${map}`, `0 0 ${mappedIds}\n`);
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
  let owner: number;
  try {
    owner = openOwnerOfNetns(path);
  } catch (error) {
    // ENOTTY: the file is not a namespace. EPERM: its owner is not a descendant of our user namespace.
    if (isKernelError(error, "ENOTTY", "EPERM")) return false;
    throw error;
  }
  try {
    return readlinkSync(`/proc/self/fd/${owner}`) !== readlinkSync("/proc/self/ns/user");
  } finally {
    sys.close(owner);
  }
}

/** Opens the user namespace that owns the network namespace at `path`. Throws KernelError. */
export function openOwnerOfNetns(path: string): number {
  const netns = sys.open(path, sys.O_RDONLY);
  try {
    return sys.openOwningNamespace(netns, path);
  } finally {
    sys.close(netns);
  }
}
