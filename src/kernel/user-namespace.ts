import { readlinkSync, writeFileSync } from "node:fs";
import { isKernelError, KernelError } from "./kernel-error.ts";
import { asKernelError } from "./linux/files.ts";
import * as sys from "./syscalls.ts";

/** The number of user or group ids. A user namespace of weft maps each to itself, so that files keep their owners. */
export const mappedIds = 2 ** 32 - 1;

/**
 * Creates a user namespace and a network namespace that belongs to it, and mounts the latter on the file `path`. The user
 * namespace lives as long as the network namespace. Throws KernelError.
 */
export function mountNetnsWithOwner(path: string): void {
  // A process with threads cannot enter another user namespace, so a child has to hold it for a moment.
  const child = startChild();
  try {
    for (const map of ["uid_map", "gid_map"]) writeFileSync(`/proc/${child}/${map}`, `0 0 ${mappedIds}\n`);
    sys.mount(`/proc/${child}/ns/net`, path, "none", sys.MS_BIND, null);
  } catch (error) {
    throw asKernelError(error, "write", "the id maps of a user namespace");
  } finally {
    sys.endIdleChild(child);
  }
}

function startChild(): number {
  try {
    return sys.startIdleChild(sys.CLONE_NEWUSER | sys.CLONE_NEWNET);
  } catch (error) {
    if (!isKernelError(error, "EPERM", "ENOSPC", "EINVAL")) throw error;
    const words =
      "a sandbox with NET_ADMIN needs one: raise the sysctl user.max_user_namespaces, and run weft outside a chroot and without RestrictNamespaces=";
    throw new KernelError({ errno: error.errno, call: "clone", object: "a user namespace", words });
  }
}

/** Whether the file at `path` is a namespace that belongs to a user namespace below this process's. Throws KernelError. */
export function hasOwnUserNamespace(path: string): boolean {
  let owner: number;
  try {
    owner = openOwnerOfNetns(path);
  } catch (error) {
    // ENOTTY: the file is no namespace. EPERM: its user namespace is not below this one.
    if (isKernelError(error, "ENOTTY", "EPERM")) return false;
    throw error;
  }
  try {
    return readlinkSync(`/proc/self/fd/${owner}`) !== readlinkSync("/proc/self/ns/user");
  } finally {
    sys.close(owner);
  }
}

/** Opens the user namespace to which the network namespace at `path` belongs. Throws KernelError. */
export function openOwnerOfNetns(path: string): number {
  const netns = sys.open(path, sys.O_RDONLY);
  try {
    return sys.openOwningNamespace(netns, path);
  } finally {
    sys.close(netns);
  }
}
