import { fstatSync, readSync } from "node:fs";
import { isKernelError, sys } from "../../linux/kernel/index.ts";

const maxFileBytes = 1024 * 1024;

/**
 * Safely reads a file under an attacker-controlled `root`. Symlinks cannot escape `root`, and opening the
 * file never blocks. Devices are never opened, since that alone can have side effects. Returns an empty
 * buffer for a missing file, and undefined for anything but a regular file of up to 1 MiB. Throws KernelError
 * if `root` does not exist.
 */
export function readUntrustedFile(root: string, path: string): Buffer | undefined {
  using dir = sys.own(sys.open(root, sys.O_PATH));
  try {
    using target = sys.own(sys.openInRoot(dir.fd, path, sys.O_PATH));
    const found = fstatSync(target.fd);
    if (!found.isFile() || found.size > maxFileBytes) return undefined;
    // The container could grow the file concurrently, or hold a lease on it that would block a normal open.
    using file = sys.own(sys.open(`/proc/self/fd/${target.fd}`, sys.O_RDONLY | sys.O_NONBLOCK));
    const bytes = Buffer.alloc(found.size);
    return bytes.subarray(0, readSync(file.fd, bytes, 0, found.size, 0));
  } catch (error) {
    if (!isKernelError(error)) throw error;
    return isKernelError(error, "ENOENT", "ENOTDIR") ? Buffer.alloc(0) : undefined;
  }
}
