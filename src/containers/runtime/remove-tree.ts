import { execFile } from "node:child_process";
import { lstatSync } from "node:fs";
import { promisify } from "node:util";
import { findExecutable } from "../../core/index.ts";

const timeoutMs = 3_600_000;

/**
 * Removes a file or directory tree that an attacker may have created, and does nothing if it does not exist. Unlike Node's `rm`, rm(1)
 * handles any depth and any bytes in a name, and a tree with millions of files costs the daemon no memory.
 */
export async function removeTree(path: string): Promise<void> {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
  await promisify(execFile)(findExecutable("rm", ["/bin"]) ?? "rm", ["-rf", "--", path], {
    cwd: "/",
    timeout: timeoutMs,
  });
}
