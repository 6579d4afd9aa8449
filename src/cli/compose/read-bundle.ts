import { lstatSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import type { FileBundle } from "../../api/index.ts";
import { messageOf } from "../../core/index.ts";

/** Leaves room for base64 encoding within the size limit of a config. */
const maxBytes = 512 * 1024;
/** Approximate size of an entry's metadata. */
const entryBytes = 64;

export type BundleResult =
  | { readonly kind: "bundle"; readonly entries: FileBundle }
  | { readonly kind: "unsuitable"; readonly reason: string };

/** Reads a file or directory tree for upload. Ignores timestamps, so a fresh checkout changes nothing. */
export function readBundle(root: string): BundleResult {
  try {
    return readTree(root);
  } catch (error) {
    return { kind: "unsuitable", reason: `it cannot be read (${messageOf(error)})` };
  }
}

function readTree(root: string): BundleResult {
  const entries: FileBundle = [];
  const queue = [""];
  let bytes = 0;
  for (const Path of queue) {
    const file = join(root, Path);
    const stats = Path === "" ? statSync(file) : lstatSync(file);
    if (!stats.isFile() && !stats.isDirectory())
      return { kind: "unsuitable", reason: `${file} is not a regular file or directory` };
    bytes += entryBytes + Path.length + (stats.isFile() ? stats.size : 0);
    if (bytes > maxBytes) return { kind: "unsuitable", reason: `it is larger than ${maxBytes / 1024} KiB` };

    // Windows reports no execute bits, even for directories. Use the mode that `docker build` uses there.
    const Mode = process.platform === "win32" ? 0o755 : stats.mode & 0o777;
    // Keep the owner only where it affects access, so that it doesn't matter who runs the deploy.
    const isPublic = ((Mode >> 6) & 0o5) === (Mode & 0o5);
    const [Uid, Gid] = isPublic ? [0, 0] : [stats.uid, stats.gid];
    entries.push({ Path, Mode, Uid, Gid, ...(stats.isFile() && { Data: readFileSync(file, "base64") }) });
    if (stats.isDirectory()) for (const name of readdirSync(file).sort()) queue.push(posix.join(Path, name));
  }
  // An empty directory is only useful if something on the host fills it later.
  if (entries.every(({ Data }) => Data === undefined))
    return { kind: "unsuitable", reason: "it has no files" };
  return { kind: "bundle", entries };
}
