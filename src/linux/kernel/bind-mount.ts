import { existsSync, fstatSync, type Stats } from "node:fs";
import { returnToNamespace } from "./netns.ts";
import * as sys from "./syscalls.ts";

/**
 * Refreshes a container's stale socket bind mount at `target` so that it points to the current socket at
 * `source`. The new mount is read-only. `pid` is any process in the container; if it has exited, this does
 * nothing. Throws KernelError.
 */
export function renewBindMount(pid: number, source: string, target: string): void {
  try {
    using namespace = sys.own(sys.open(`/proc/${pid}/ns/mnt`, sys.O_RDONLY));
    using root = sys.own(sys.open(`/proc/${pid}/root`, sys.O_PATH));
    using mounted = sys.own(sys.openInRoot(root.fd, target, sys.O_PATH));
    const current = fstatSync(mounted.fd);
    using copy = sys.own(sys.cloneMount(source));
    if (isSameFile(current, fstatSync(copy.fd))) return;
    // Only unmount sockets: the container could redirect `target` to a mount that masks a host file.
    if (!current.isSocket()) return;
    inMountNamespace(namespace.fd, () => {
      sys.umount(target, sys.MNT_DETACH | sys.UMOUNT_NOFOLLOW);
      sys.attachMount(copy.fd, target);
      sys.mount(null, target, null, sys.MS_REMOUNT | sys.MS_BIND | sys.MS_RDONLY, null);
    });
  } catch (error) {
    if (existsSync(`/proc/${pid}/root/.`)) throw error;
  }
}

function isSameFile(a: Stats, b: Stats): boolean {
  return a.dev === b.dev && a.ino === b.ino;
}

/** Runs `work` with the calling thread in another mount namespace, where paths can't escape the root. */
function inMountNamespace(namespace: number, work: () => void): void {
  const cwd = process.cwd();
  using original = sys.own(sys.open("/proc/thread-self/ns/mnt", sys.O_RDONLY));
  sys.unshare(sys.CLONE_FS); // setns fails while the root is shared with other threads
  sys.setns(namespace, sys.CLONE_NEWNS, "a container's mount namespace");
  try {
    work();
  } finally {
    returnToNamespace("mount", original.fd);
    process.chdir(cwd);
  }
}
