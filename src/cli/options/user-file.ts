import { createReadStream, openSync, readFileSync } from "node:fs";
import type { Readable } from "node:stream";
import { getSystemErrorMap } from "node:util";
import { messageOf } from "../../core/index.ts";

/** Reads a user-specified file. Errors include the path and a readable reason. */
export function readUserFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

/** Like {@link readUserFile}, for a file that may not fit into memory. */
export function streamUserFile(path: string): Readable {
  try {
    return createReadStream(path, { fd: openSync(path, "r") });
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

function unreadable(path: string, cause: unknown): Error {
  const errno = cause instanceof Error && "errno" in cause ? Number(cause.errno) : 0;
  const [code, reason = messageOf(cause)] = getSystemErrorMap().get(errno) ?? [];
  return new Error(`cannot read ${path}: ${code === "EISDIR" ? "it is a directory" : reason}`, { cause });
}
