import { existsSync, fstatSync, type Stats } from "node:fs";
import * as sys from "./syscalls.ts";

/**
 * Lets a container's bind mount at `target` show the socket that is at `source` now, if it still shows an earlier one. The new mount is read-only.
 * `pid` is a process of the container. Does nothing if that has ended. Throws KernelError.
 */
export function renewBindMount(pid: number, source: string, target: string): void {
  const descriptors: number[] = [];
  const kept = (fd: number) => {
    descriptors.push(fd);
    return fd;
  };
  try {
    const namespace = kept(sys.open(`/proc/${pid}/ns/mnt`, sys.O_RDONLY));
    const root = kept(sys.open(`/proc/${pid}/root`, sys.O_PATH));
    const current = fstatSync(kept(sys.openInRoot(root, target, sys.O_PATH)));
    const copy = kept(sys.cloneMount(source));
    if (isSameFile(current, fstatSync(copy))) return;
    // The container can let `target` lead to a mount that hides a file of the host. So weft unmounts only a socket.
    if (!current.isSocket()) return;
    inMountNamespace(namespace, () => {
      sys.umount(target, sys.MNT_DETACH | sys.UMOUNT_NOFOLLOW);
      sys.attachMount(copy, target);
      sys.mount(null, target, null, sys.MS_REMOUNT | sys.MS_BIND | sys.MS_RDONLY, null);
    });
  } catch (error) {
    if (existsSync(`/proc/${pid}/root/.`)) throw error;
  } finally {
    for (const fd of descriptors) sys.close(fd);
  }
}

function isSameFile(a: Stats, b: Stats): boolean {
  return a.dev === b.dev && a.ino === b.ino;
}

/** Runs `work` with the calling thread in another mount namespace. There, no path leads out of the namespace's root. */
function inMountNamespace(namespace: number, work: () => void): void {
  const cwd = process.cwd();
  const own = sys.open("/proc/thread-self/ns/mnt", sys.O_RDONLY);
  try {
    sys.unshare(sys.CLONE_FS); // a thread cannot enter while it shares its root with other threads
    sys.setns(namespace, sys.CLONE_NEWNS, "a container's mount namespace");
    try {
      work();
    } finally {
      returnTo(own);
      process.chdir(cwd);
    }
  } finally {
    sys.close(own);
  }
}

function returnTo(own: number): void {
  try {
    sys.setns(own, sys.CLONE_NEWNS, "own mount namespace");
  } catch (error) {
    process.stderr.write(`weft: cannot return to the own mount namespace: ${String(error)}\n`);
    process.abort(); // it would go on with a container's files
  }
}
