// Paths in requests refer to the daemon's host, which is easy to forget when the daemon is remote.

import { posix, resolve } from "node:path";
import { UsageError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";
import type { CliEnvironment } from "./context.ts";

/** Reports a path that looks local but would be sent to a remote daemon. `dir` is the working directory. */
export function checkRemotePath(
  path: string,
  dir: string,
): { readonly level: "error" | "warning"; readonly text: string } | undefined {
  if (!posix.isAbsolute(path)) {
    const text = `cannot use local path ${path} with a remote daemon. Use an absolute path on the remote host, or put the file in a config or image`;
    return { level: "error", text };
  }
  // A path under the working directory probably came from $PWD, but may exist on both machines, so only warn.
  if (dir === "/" || !`${path}/`.startsWith(`${dir}/`)) return undefined;
  return {
    level: "warning",
    text: `${path} refers to a path on the remote host. Local files are not uploaded`,
  };
}

/** Resolves a path for an API request. Throws UsageError if it is relative and the daemon is remote. */
export function daemonPath(path: string, { cwd, isRemote, stderr }: CliEnvironment): string {
  if (!isRemote) return resolve(cwd(), path);
  const diagnostic = checkRemotePath(path, cwd());
  if (diagnostic?.level === "error") throw new UsageError(diagnostic.text);
  if (diagnostic !== undefined) stderr.write(`weft: warning: ${printable(diagnostic.text)}\n`);
  return posix.resolve(path);
}
