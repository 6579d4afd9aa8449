/** A file or directory in an initramfs. */
export interface CpioEntry {
  /** Path without a leading slash. The parent directory must appear as an earlier entry. */
  readonly name: string;
  readonly content: Uint8Array | "folder";
}

/** File type and permission bits from include/uapi/linux/stat.h. */
const dirMode = 0o040755;
const fileMode = 0o100755;

/**
 * Builds an initramfs in the cpio "newc" format, as specified in the kernel's
 * Documentation/driver-api/early-userspace/buffer-format.rst. All files are owned by root.
 */
export function initramfs(files: readonly CpioEntry[]): Buffer {
  const parts: Buffer[] = [];
  for (const [i, { name, content }] of files.entries()) {
    const bytes = content === "folder" ? Buffer.alloc(0) : Buffer.from(content);
    parts.push(...entry(name, content === "folder" ? dirMode : fileMode, bytes, i + 1));
  }
  parts.push(...entry("TRAILER!!!", 0, Buffer.alloc(0), 0));
  return Buffer.concat(parts);
}

/** Encodes a cpio entry. Fields: ino, mode, uid, gid, nlink, mtime, size, dev, rdev, namesize, check. */
function entry(name: string, mode: number, content: Buffer, inode: number): Buffer[] {
  const fields = [inode, mode, 0, 0, 1, 0, content.length, 0, 0, 0, 0, Buffer.byteLength(name) + 1, 0];
  const numbers = fields.map((field) => field.toString(16).padStart(8, "0")).join("");
  return [padded(Buffer.from(`070701${numbers}${name}\0`)), padded(content)];
}

function padded(bytes: Buffer): Buffer {
  return Buffer.concat([bytes, Buffer.alloc((4 - (bytes.length & 3)) & 3)]);
}
