// The OCI runtime follows symbolic links in a mount's target, and an image or a container can plant such links. With a volume on top of
// /, /dev, /proc or /sys, the runtime would trust the attacker's files while it still has all privileges (CVE-2025-31133).
//
// So every start first resolves the targets as the runtime will. A running container that shares a volume could still swap a link after
// this check. That gains it nothing below /, because the kernel's file systems are mounted last, and the root is verified before the start.

import { statSync } from "node:fs";
import { readlink } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { WeftError } from "../core/index.ts";
import { isWithin, kernelFolders } from "./layers.ts";

/** An entry of `mounts` in the OCI runtime specification. */
export interface OciMount {
  readonly destination: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

/** A mount point in the container, and the host path that shows the same files. A new file system has none. */
interface Mounted {
  readonly point: string;
  readonly source: string | undefined;
}

/** Bounds the work for one target, including the components of its links. */
const maxComponents = 256;

/** Whether a path is / or belongs to the kernel's file systems. Only the operator may mount anything there. */
export function isReservedPath(path: string): boolean {
  const normal = resolve("/", path);
  return normal === "/" || kernelFolders.some((directory) => isWithin(normal, directory));
}

/** Throws INVALID_OPTION if a link redirects one of `mounts`, which are in the runtime's order, to a reserved path. */
export async function checkMountTargets(root: string, mounts: readonly OciMount[]): Promise<void> {
  const mounted: Mounted[] = [{ point: "/", source: asBytes(root) }];
  for (const { destination, type, source } of mounts.filter((mount) => !isReservedPath(mount.destination))) {
    const point = await resolveTarget(asBytes(destination), mounted);
    if (point === undefined || isReservedPath(point))
      throw new WeftError(
        "INVALID_OPTION",
        `cannot mount at ${JSON.stringify(destination)}: ${point === undefined ? "the path cannot be resolved in the container" : `a symbolic link in the container redirects it to ${JSON.stringify(point)}`}. Use another target or a trusted image`,
      );
    mounted.push({ point, source: type === "bind" && source !== "" ? asBytes(source) : undefined });
  }
}

/** Throws LAUNCH unless the created container with this PID has `root` as its root directory. */
export function checkRoot(root: string, pid: number): void {
  const actual = statSync(`/proc/${pid}/root`, { throwIfNoEntry: false }); // the launcher reports a process that has exited
  if (actual !== undefined && actual.dev !== statSync(root).dev)
    throw new WeftError("LAUNCH", "a symbolic link in a volume redirected a mount to the container's root");
}

async function resolveTarget(target: string, mounted: readonly Mounted[]): Promise<string | undefined> {
  const pending = target.split("/");
  let resolved = "/";
  for (let step = 0; step < maxComponents; step++) {
    const name = pending.shift();
    if (name === undefined) return resolved;
    const next = join(resolved, name);
    const link = await linkAt(next, mounted);
    if (link === undefined) return undefined;
    if (link === "") resolved = next;
    else pending.unshift(...link.split("/"));
    if (link.startsWith("/")) resolved = "/";
  }
  return undefined;
}

/** Returns a link's target, an empty string if there is no link at `path`, or undefined if that cannot be determined. */
async function linkAt(path: string, mounted: readonly Mounted[]): Promise<string | undefined> {
  const mount = mounted.findLast(({ point }) => isWithin(path, point));
  if (mount?.source === undefined || mount.point === path) return "";
  try {
    return await readlink(Buffer.from(`${mount.source}/${relative(mount.point, path)}`, "latin1"), "latin1");
  } catch (error) {
    const code = error instanceof Error && "code" in error ? error.code : undefined;
    return code === "EINVAL" || code === "ENOENT" || code === "ENOTDIR" ? "" : undefined;
  }
}

/** File names need not be valid UTF-8, so paths are handled with one character per byte. */
function asBytes(path: string): string {
  return Buffer.from(path).toString("latin1");
}
