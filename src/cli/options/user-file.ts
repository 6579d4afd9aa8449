import { readFileSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import { messageOf } from "../../core/index.ts";

/** Reads a file that the user has named. Throws an error with the path and the system's reason. */
export function readUserFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (cause) {
    const errno = cause instanceof Error && "errno" in cause ? Number(cause.errno) : 0;
    const [code, reason = messageOf(cause)] = getSystemErrorMap().get(errno) ?? [];
    throw new Error(`cannot read ${path}: ${code === "EISDIR" ? "it is a directory" : reason}`, { cause });
  }
}
