import { createHash } from "node:crypto";
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { WeftError } from "../../core/index.ts";
import { isKernelError, listMounts, runsInUserNamespace, sys } from "../../linux/kernel/index.ts";

/** An overlay mount that gives a container a copy-on-write view of a directory. Writes go to `upper`. */
export interface OverlayLayer {
  /** The mount point inside the container. */
  readonly point: string;
  /** The topmost read-only directory on the host. */
  readonly lower: string;
  /** Additional image layers beneath `lower`, with the base layer last. */
  readonly below?: readonly string[];
  readonly upper: string;
  readonly work: string;
}

export interface LayersInit {
  /** The directory or image layers that back the container's root. Default: the host's `/`. */
  readonly rootfs?: string | readonly string[] | undefined;
  /** The working directory. Without `rootfs`, the host's files are visible in it. */
  readonly cwd: string;
  /** Host directories that appear empty in the container. */
  readonly hidden: readonly string[];
}

/** File system types that are visible in containers by default. NFS, tmpfs, etc. need explicit mounts. */
const diskFileSystems: ReadonlySet<string> = new Set([
  "ext2",
  "ext3",
  "ext4",
  "xfs",
  "btrfs",
  "f2fs",
  "jfs",
  "zfs",
]);

/** Mount points of kernel file systems. Each container gets fresh instances. */
export const kernelDirs = ["/dev", "/proc", "/sys"] as const;

/** Directories that are private to the container and hide the host's files. */
const privateDirs = ["/tmp", "/run", ...kernelDirs] as const;

/** Files bind-mounted into the root. On the host they are often symlinks, which must not be followed. */
const mountedFiles = ["etc/hosts", "etc/resolv.conf", "etc/hostname"] as const;

/**
 * Returns the overlays that make up a container's file system, `/` first. Their directories are created under
 * `dir` on the first start and reused afterward, which preserves the container's writes.
 *
 * Mount points are created as real directories in the root's upper layer. In the lower layer, another process
 * could replace them with symlinks during startup (CVE-2019-19921).
 */
export function prepareLayers(dir: string, { rootfs, cwd, hidden }: LayersInit): readonly OverlayLayer[] {
  const layerAt = (point: string, lower = point): OverlayLayer => {
    const name = point === "/" ? "root" : createHash("sha256").update(point).digest("hex").slice(0, 16);
    const own = join(dir, "layers", name);
    return { point, lower, upper: join(own, "upper"), work: join(own, "work") };
  };
  if (rootfs !== undefined) {
    const [top, ...below] = [rootfs].flat();
    const root = { ...layerAt("/", top), ...(below.length > 0 && { below }) };
    makeLayer(root, () => {
      makeMountPoints(root);
      if (typeof rootfs !== "string") chmodSync(root.upper, 0o755); // skopeo creates layer directories with mode 0555
    });
    return [root];
  }
  const layers = ["/", ...extraMounts(cwd, hidden)].map((point) => layerAt(point));
  for (const layer of layers) {
    makeLayer(layer, () => {
      if (layer.point === "/") makeMountPoints(layer);
      const covered = [...privateDirs, ...hidden].filter((path) => path !== layer.point);
      for (const path of covered) if (layerOf(path, layers) === layer) hide(layer, path);
      if (layer.point === "/") copyRunDirs(layer);
    });
  }
  return layers;
}

/** Returns the mount points to expose besides `/`: disk file systems and the one containing `cwd`. */
function extraMounts(cwd: string, hidden: readonly string[]): readonly string[] {
  const mounts = hostMounts().filter(({ point }) => point !== "/");
  const isCovered = (path: string) => [...privateDirs, ...hidden].some((dir) => isWithin(path, dir));
  const disks = mounts.filter(({ type, point }) => diskFileSystems.has(type) && !isCovered(point));
  const points = disks.map(({ point }) => point);
  if (!existsSync(cwd) || [...kernelDirs, ...hidden].some((dir) => isWithin(cwd, dir))) return points;
  // Under /tmp and /run, expose only the top-level subdirectory that contains the working directory.
  const [top, name] = cwd.split("/").slice(1);
  const own =
    ["tmp", "run"].includes(top ?? "") && cwd !== "/run" ? [`/${[top, name].filter(Boolean).join("/")}`] : [];
  const mount = mounts.findLast(({ point }) => isWithin(cwd, point))?.point;
  const isBelow = mount !== undefined && own.every((point) => mount !== point && isWithin(mount, point));
  return [...new Set([...points, ...own, ...(isBelow ? [mount] : [])])];
}

/**
 * Mounts a container's root at `path`. The mount is needed only while the OCI runtime creates the container.
 * Throws LAUNCH if overlayfs does not support the file system that holds `upper`.
 */
export function mountRoot([root]: readonly OverlayLayer[], path: string): void {
  if (root === undefined) throw new RangeError("missing root layer");
  mountLayer(root, path, 0);
}

/**
 * Mounts each non-root layer at its {@link mergedPath}, for a container in a user namespace. If the OCI
 * runtime mounted them inside that namespace, overlayfs would ignore trusted.overlay.opaque and expose the
 * hidden directories. Throws the same errors as {@link mountRoot}.
 */
export function mountExtraLayers(layers: readonly OverlayLayer[]): void {
  for (const layer of layers.slice(1)) mountLayer(layer, mergedPath(layer), sys.MS_NODEV);
}

/** Undoes {@link mountExtraLayers} for the container in `dir`. */
export function unmountExtraLayers(dir: string): void {
  const layers = join(dir, "layers");
  if (existsSync(layers)) for (const name of readdirSync(layers)) unmountRoot(join(layers, name, merged));
}

const merged = "merged";

/** Returns where {@link mountExtraLayers} mounts a layer on the host. */
export function mergedPath({ upper }: OverlayLayer): string {
  return join(dirname(upper), merged);
}

function mountLayer(layer: OverlayLayer, path: string, flags: number): void {
  mkdirSync(path, { recursive: true });
  // Mount options must fit in one page. Short /proc/self/fd paths keep any image within that limit.
  using opened = new DisposableStack();
  try {
    const dirs = (layer.below ?? []).map((dir) => opened.use(sys.own(sys.open(dir, sys.O_PATH))));
    const below = dirs.map(({ fd }) => `/proc/self/fd/${fd}`);
    sys.mount("overlay", path, "overlay", flags, layerOptions({ ...layer, below }).join(","));
  } catch (error) {
    if (!isKernelError(error, "EINVAL")) throw error;
    throw new WeftError(
      "LAUNCH",
      `cannot mount ${layer.lower} for the container: ${layer.upper} must be on a disk or tmpfs, not on overlayfs`,
      { cause: error },
    );
  }
}

/**
 * Unmounts a container's root and recreates the mount point. Removing the directory detaches any copies of
 * the mount in other mount namespaces, but the OCI runtime still needs the path to exist.
 */
export function unmountRoot(path: string): void {
  if (!existsSync(path)) return;
  for (;;) {
    try {
      sys.umount(path, sys.MNT_DETACH);
    } catch (error) {
      if (!isKernelError(error, "EINVAL")) throw error;
      break; // fully unmounted
    }
  }
  rmdirSync(path);
  mkdirSync(path);
}

/** Returns the overlayfs mount options of a layer (Documentation/filesystems/overlayfs.rst). */
export function layerOptions({ lower, below = [], upper, work }: OverlayLayer): readonly string[] {
  const escaped = (path: string) => path.replaceAll(/[\\,:]/g, "\\$&");
  return [
    `lowerdir=${[lower, ...below].map(escaped).join(":")}`,
    `upperdir=${escaped(upper)}`,
    `workdir=${escaped(work)}`,
    ...(runsInUserNamespace() ? ["userxattr"] : []), // trusted.* attributes are off limits there
  ];
}

/** Creates a layer's directories and calls `fill` to populate them, unless an earlier start did so. */
function makeLayer({ lower, upper, work }: OverlayLayer, fill: () => void): void {
  const ready = join(dirname(upper), "ready");
  if (existsSync(ready)) return;
  rmSync(dirname(upper), { recursive: true, force: true }); // left by an interrupted start
  mkdirSync(work, { recursive: true, mode: 0o700 });
  mkdirSync(upper);
  copyOwnerAndMode(upper, lower);
  fill();
  writeFileSync(ready, "");
}

/** Copies a directory's owner and mode, since overlayfs shows those of the upper directory. */
function copyOwnerAndMode(dir: string, other: string): void {
  const found = lstatSync(other, { throwIfNoEntry: false });
  if (found?.isDirectory() !== true) return;
  chownSync(dir, found.uid, found.gid);
  chmodSync(dir, found.mode & 0o7777);
}

function makeMountPoints(root: OverlayLayer): void {
  for (const path of ["proc", "sys", "dev", ...mountedFiles.map((file) => dirname(file))])
    makeUpperDir(root, path);
  // Hide the image's /dev, /proc and /sys, so they can't redirect mounts (see mount-targets.ts).
  for (const path of kernelDirs) makeOpaque(join(root.upper, path));
  for (const file of mountedFiles) writeFileSync(join(root.upper, file), "");
}

/** Creates a directory and its parents in the upper layer, copying owner and mode from lower layers. */
function makeUpperDir({ point, lower, below = [], upper }: OverlayLayer, path: string): string {
  const relative = path.startsWith("/") ? path.slice(point === "/" ? 1 : point.length + 1) : path;
  let part = "";
  for (const name of relative.split("/")) {
    part = join(part, name);
    if (existsSync(join(upper, part))) continue;
    mkdirSync(join(upper, part));
    const covered = [lower, ...below].find((dir) => lstatSync(join(dir, part), { throwIfNoEntry: false }));
    if (covered !== undefined) copyOwnerAndMode(join(upper, part), join(covered, part));
  }
  return join(upper, part);
}

/** Hides a host directory's contents from the container with an opaque overlay directory. */
function hide(layer: OverlayLayer, path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return;
  makeOpaque(makeUpperDir(layer, path));
}

/** Marks an upper directory as opaque, which hides the lower layers' contents. */
function makeOpaque(dir: string): void {
  sys.setxattr(dir, `${runsInUserNamespace() ? "user" : "trusted"}.overlay.opaque`, "y");
}

/** Creates empty copies of the host's /run subdirectories, which daemons expect to exist after boot. */
function copyRunDirs(root: OverlayLayer): void {
  for (const entry of readdirSync("/run", { withFileTypes: true }))
    if (entry.isDirectory()) makeUpperDir(root, join("/run", entry.name));
}

/** Returns the host's directory mounts, parents first. */
function hostMounts() {
  const mounts = new Map(listMounts().map((mount) => [mount.point, mount])); // a mount hides earlier ones
  return [...mounts.values()]
    .filter(({ point }) => lstatSync(point, { throwIfNoEntry: false })?.isDirectory() === true)
    .sort((a, b) => a.point.length - b.point.length);
}

/** Whether a normalized path is equal to or inside `dir`. */
export function isWithin(path: string, dir: string): boolean {
  return path === dir || dir === "/" || path.startsWith(`${dir}/`);
}

function layerOf(path: string, layers: readonly OverlayLayer[]): OverlayLayer {
  const found = layers.findLast(({ point }) => isWithin(path, point)) ?? layers[0];
  if (found === undefined) throw new RangeError("missing root layer");
  return found;
}
