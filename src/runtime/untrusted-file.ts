import { closeSync, fstatSync, readSync } from "node:fs";
import { isKernelError, sys } from "../kernel/index.ts";

/** The largest file that is read, in bytes. */
const longestFile = 1024 * 1024;

/**
 * Reads a file below `root`. An attacker may control that folder, so symbolic links cannot lead out of it, and opening the file never
 * blocks. Only a regular file is opened, because opening a device can already have an effect. A missing file counts as empty. Returns
 * undefined for anything but a regular file of up to 1 MiB. Throws KernelError if there is no `root`.
 */
export function readUntrustedFile(root: string, path: string): string | undefined {
  const opened: number[] = [];
  const kept = (fd: number) => {
    opened.push(fd);
    return fd;
  };
  const folder = kept(sys.open(root, sys.O_PATH));
  try {
    const place = kept(sys.openInRoot(folder, path, sys.O_PATH));
    const found = fstatSync(place);
    if (!found.isFile() || found.size > longestFile) return undefined;
    // A container can let the file grow meanwhile, or hold a lease on it, which blocks a usual open.
    const fd = kept(sys.open(`/proc/self/fd/${place}`, sys.O_RDONLY | sys.O_NONBLOCK));
    const bytes = Buffer.alloc(found.size);
    return bytes.toString("utf8", 0, readSync(fd, bytes, 0, found.size, 0));
  } catch (error) {
    if (!isKernelError(error)) throw error;
    return isKernelError(error, "ENOENT", "ENOTDIR") ? "" : undefined;
  } finally {
    for (const fd of opened) closeSync(fd);
  }
}
