import { closeSync, existsSync, fsyncSync, openSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { dirname } from "node:path";
import { systemCodeOf } from "./errors.ts";

/** Returns undefined if `read` fails for any reason. Meant for /proc and /sys, whose entries come and go. */
export function tryRead<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined; // the process exited, or the kernel lacks the feature
  }
}

/** Returns a file's text, or an empty string if it can't be read. See {@link tryRead}. */
export function readOrEmpty(path: string): string {
  return tryRead(() => readFileSync(path, "utf8")) ?? "";
}

/** Returns undefined if `read` fails with ENOENT, and rethrows other errors. */
export function ifExists<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

/** Lists a directory, treating a missing one as empty. */
export function listDir(dir: string): readonly string[] {
  return existsSync(dir) ? readdirSync(dir) : [];
}

/** Renames a finished file so that it survives a power failure under its new name, with its contents. */
export function renameDurably(from: string, to: string): void {
  syncFile(from);
  renameSync(from, to);
  try {
    syncDir(dirname(to));
  } catch (error) {
    // Windows, some network file systems and write-only directories offer no way to sync a directory.
    if (!["EPERM", "EISDIR", "EINVAL", "ENOTSUP", "EACCES"].includes(String(systemCodeOf(error))))
      throw error;
  }
}

/** Fsyncs a directory so that its entries survive a power failure. */
export function syncDir(path: string): void {
  using dir = openDescriptor(path, "r");
  fsyncSync(dir.fd);
}

/** Fsyncs a file so that its contents survive a power failure. */
export function syncFile(path: string): void {
  using file = openDescriptor(path, "r+");
  fsyncSync(file.fd);
}

/** A file descriptor that `using` closes at the end of the block. */
export interface Descriptor extends Disposable {
  readonly fd: number;
}

/** Like `openSync`, for a `using` declaration. For a descriptor from a raw system call, see `sys.own`. */
export function openDescriptor(path: string, flags: string | number, mode?: number): Descriptor {
  const fd = openSync(path, flags, mode);
  return { fd, [Symbol.dispose]: () => closeSync(fd) };
}
