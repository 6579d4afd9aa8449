// A path in a request means a file of the daemon's host. With a daemon elsewhere, the user may still think of this machine's files.

import { posix, resolve } from "node:path";
import type { CliEnvironment } from "../context.ts";
import { UsageError } from "../failures.ts";
import { printable } from "../text/printable.ts";

/** Returns what the user has to know about a path for a daemon on another host. `folder` is where the user works. */
export function remotePathRemark(
  path: string,
  folder: string,
): { readonly level: "error" | "warning"; readonly text: string } | undefined {
  if (!posix.isAbsolute(path)) {
    const text = `${path} is on this machine, but the daemon is on another host: name an absolute path of that host, or send the file as a config or in an image`;
    return { level: "error", text };
  }
  // Such a path usually comes from $PWD. But both machines may have this folder.
  if (folder === "/" || !`${path}/`.startsWith(`${folder}/`)) return undefined;
  return {
    level: "warning",
    text: `${path} means a path on the daemon's host: weft does not send your files`,
  };
}

/** Returns the absolute path for a request. Throws UsageError for a relative path if the daemon is on another host. */
export function daemonPath(path: string, { cwd, isRemote, stderr }: CliEnvironment): string {
  if (!isRemote) return resolve(cwd(), path);
  const remark = remotePathRemark(path, cwd());
  if (remark?.level === "error") throw new UsageError(remark.text);
  if (remark !== undefined) stderr.write(`weft: warning: ${printable(remark.text)}\n`);
  return posix.resolve(path);
}
