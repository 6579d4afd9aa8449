// The OCI runtime follows symbolic links in a mount's target, and an image or a container can plant such
// links. With a volume on top of /, /dev, /proc or /sys, the runtime would trust the attacker's files while
// it still has all privileges (CVE-2025-31133).
//
// To prevent this, every start resolves the targets first and passes symlink-free paths to the runtime. The
// runtime resolves each path several times and could otherwise be tricked into making the wrong mount
// read-only. A running container that shares a volume can still swap in a symlink later, so the kernel file
// systems are mounted last and `guardRoot` protects /.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { mkdirSync, rmdirSync, statSync } from "node:fs";
import { readlink } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { systemCodeOf, WeftError } from "../../core/index.ts";
import { isWithin, kernelDirs } from "./layers.ts";

/** An entry of `mounts` in the OCI runtime specification. */
export interface OciMount {
  readonly destination: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

/** A mount point in the container and the host path that backs it, if any. */
interface Mounted {
  /** The requested target, before symlink resolution. */
  readonly destination: string;
  readonly point: string;
  readonly source: string | undefined;
}

/** Maximum path components to resolve for one target, including those from symlinks. */
const maxComponents = 256;

/** Whether a path is / or is under /dev, /proc or /sys. Only the operator may mount there. */
export function isReservedPath(path: string): boolean {
  const normal = resolve("/", path);
  return normal === "/" || kernelDirs.some((directory) => isWithin(normal, directory));
}

/**
 * Resolves symlinks in the targets, in mount order. Throws INVALID_OPTION if a symlink leads to a reserved
 * path.
 */
export async function resolveMounts(root: string, mounts: readonly OciMount[]): Promise<readonly OciMount[]> {
  const mounted: Mounted[] = [{ destination: "/", point: "/", source: asBytes(root) }];
  const resolved: OciMount[] = [];
  for (const mount of mounts) {
    if (isReservedPath(mount.destination)) {
      resolved.push(mount);
      continue;
    }
    // Resolve a nested mount relative to its parent, so that symlinks cannot move a read-only subdirectory
    // out from under it.
    const destination = asBytes(resolve(mount.destination));
    const parent = mounted.findLast((one) => isWithin(destination, one.destination));
    const point = await safePath(
      join(parent?.point ?? "/", relative(parent?.destination ?? "/", destination)),
      mounted,
    );
    mounted.push({
      destination,
      point,
      source: mount.type === "bind" && mount.source !== "" ? asBytes(mount.source) : undefined,
    });
    resolved.push({ ...mount, destination: Buffer.from(point, "latin1").toString() });
  }
  for (const file of ["/etc/passwd", "/etc/group"]) await safePath(file, mounted); // the runtime reads these
  return resolved;
}

/**
 * Calls `create` and returns the container's PID. Throws LAUNCH if a symlink race redirects a mount onto the
 * container's root, which is only possible with nested mounts. To detect this before /dev is set up, it adds
 * a canary mount whose source exists only in the real root.
 */
export async function guardRoot(
  root: string,
  mounts: readonly OciMount[],
  create: (mounts: readonly OciMount[]) => Promise<number>,
): Promise<number> {
  const at = mounts.findIndex(({ destination }) => isReservedPath(destination));
  const own = mounts.slice(0, at);
  const isNested = (mount: OciMount) =>
    own.some((other) => other !== mount && isWithin(mount.destination, other.destination));
  if (!own.some(isNested)) return create(mounts);

  const source = join(root, `.weft-${randomUUID()}`);
  mkdirSync(source);
  try {
    // sysfs hides the canary mount. If the canary were mounted on /sys itself, removing its source would also
    // unmount sysfs.
    const pid = await create(
      mounts.toSpliced(at, 0, { destination: "/sys/dev", type: "bind", source, options: ["bind"] }),
    );
    // In a user namespace, runc opens all sources in advance, so verify the root as well. If the process has
    // exited, the launcher reports that.
    const actual = statSync(`/proc/${pid}/root`, { throwIfNoEntry: false });
    if (actual === undefined || actual.dev === statSync(root).dev) return pid;
    throw new WeftError("LAUNCH", "a symbolic link in a volume redirected a mount to the container's root");
  } finally {
    rmdirSync(source);
  }
}

async function safePath(path: string, mounted: readonly Mounted[]): Promise<string> {
  const point = await resolveTarget(path, mounted);
  if (point !== undefined && !isReservedPath(point) && isUtf8(Buffer.from(point, "latin1"))) return point;
  const where = point === undefined ? "a path that cannot be resolved" : JSON.stringify(point);
  throw new WeftError(
    "INVALID_OPTION",
    `cannot use ${JSON.stringify(path)} in the container: a symbolic link redirects it to ${where}. Remove the link, or mount at another path`,
  );
}

async function resolveTarget(target: string, mounted: readonly Mounted[]): Promise<string | undefined> {
  const pending = target.split("/");
  let resolved = "/";
  for (let step = 0; step < maxComponents; step++) {
    const name = pending.shift();
    if (name === undefined) return resolved;
    const next = join(resolved, name);
    if (next !== "/" && isReservedPath(next)) return next; // procfs has links of its own
    const link = await linkAt(next, mounted);
    if (link === undefined) return undefined;
    if (link === "") resolved = next;
    else pending.unshift(...link.split("/"));
    if (link.startsWith("/")) resolved = "/";
  }
  return undefined;
}

/**
 * Returns a link's target, an empty string if there is no link at `path`, or undefined if that cannot be
 * determined.
 */
async function linkAt(path: string, mounted: readonly Mounted[]): Promise<string | undefined> {
  const mount = mounted.findLast(({ point }) => isWithin(path, point));
  if (mount?.source === undefined || mount.point === path) return "";
  try {
    return await readlink(Buffer.from(`${mount.source}/${relative(mount.point, path)}`, "latin1"), "latin1");
  } catch (error) {
    const code = systemCodeOf(error);
    return code === "EINVAL" || code === "ENOENT" || code === "ENOTDIR" ? "" : undefined;
  }
}

/** File names need not be valid UTF-8, so paths are handled with one character per byte. */
function asBytes(path: string): string {
  return Buffer.from(path).toString("latin1");
}
