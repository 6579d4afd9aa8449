import { existsSync, readdirSync, readFileSync } from "node:fs";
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
