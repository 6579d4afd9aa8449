import { createHash } from "node:crypto";
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { WeftError } from "../core/index.ts";
import { isKernelError, sys } from "../kernel/index.ts";

/** An overlay mount that gives a command a private copy of a folder. The command's changes go to `upper`. */
export interface Layer {
  /** The mount point, as the command sees it. */
  readonly point: string;
  /** The folder of the host that is copied. */
  readonly lower: string;
  /** The further layers of an image, the base last. They show what `lower` does not cover. */
  readonly below?: readonly string[];
  readonly upper: string;
  readonly work: string;
}

/** The input of {@link prepareLayers}. */
export interface LayersInit {
  /** The folder, or the image's layers, of which the command's `/` is a copy. Default: the host's `/`. */
  readonly rootfs?: string | readonly string[] | undefined;
  /** The working directory. Without `rootfs`, it contains the host's files. */
  readonly cwd: string;
  /** Folders of the host that are empty for the command. */
  readonly hidden: readonly string[];
}

/** Disk file systems, which a command sees by default. It sees NFS, tmpfs and others only through explicit mounts. */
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

/** Folders with the kernel's own file systems. Each container gets new ones. */
export const kernelFolders = ["/dev", "/proc", "/sys"] as const;

/** Folders that belong to the command alone and show none of the host's files. */
const ownFolders = ["/tmp", "/run", ...kernelFolders] as const;

/** Files that are mounted over those of the root. On the host they are often links, which a mount must not follow. */
const mountedFiles = ["etc/hosts", "etc/resolv.conf", "etc/hostname"] as const;

/**
 * Returns the layers of a command's file system, `/` first. The first start creates their folders below `folder`. Later
 * starts find everything there that the command wrote.
 *
 * The mount points are real folders in the upper folder of `/`. If they were in the lower folder, a process with access
 * to it could replace them by symbolic links during the start (CVE-2019-19921).
 */
export function prepareLayers(folder: string, { rootfs, cwd, hidden }: LayersInit): readonly Layer[] {
  const layerAt = (point: string, lower = point): Layer => {
    const name = point === "/" ? "root" : createHash("sha256").update(point).digest("hex").slice(0, 16);
    const own = join(folder, "layers", name);
    return { point, lower, upper: join(own, "upper"), work: join(own, "work") };
  };
  if (rootfs !== undefined) {
    const [top, ...below] = [rootfs].flat();
    const root = { ...layerAt("/", top), ...(below.length > 0 && { below }) };
    makeLayer(root, () => {
      makeMountPoints(root);
      if (typeof rootfs !== "string") chmodSync(root.upper, 0o755); // skopeo gives the folder of a layer the mode 0555
    });
    return [root];
  }
  const layers = ["/", ...furtherPoints(cwd, hidden)].map((point) => layerAt(point));
  for (const layer of layers) {
    makeLayer(layer, () => {
      if (layer.point === "/") makeMountPoints(layer);
      const covered = [...ownFolders, ...hidden].filter((path) => path !== layer.point);
      for (const path of covered) if (layerOf(path, layers) === layer) hide(layer, path);
      if (layer.point === "/") copyRunFolders(layer);
    });
  }
  return layers;
}

/** Returns the mount points besides `/` that a command sees: disk file systems, and that of the working directory. */
function furtherPoints(cwd: string, hidden: readonly string[]): readonly string[] {
  const mounts = hostMounts().filter(({ point }) => point !== "/");
  const isCovered = (path: string) => [...ownFolders, ...hidden].some((folder) => isWithin(path, folder));
  const disks = mounts.filter(({ type, point }) => diskFileSystems.has(type) && !isCovered(point));
  const points = disks.map(({ point }) => point);
  if (!existsSync(cwd) || [...kernelFolders, ...hidden].some((folder) => isWithin(cwd, folder)))
    return points;
  // Of /tmp and /run, the command sees only the top-level folder that contains its working directory.
  const [top, name] = cwd.split("/").slice(1);
  const own =
    ["tmp", "run"].includes(top ?? "") && cwd !== "/run" ? [`/${[top, name].filter(Boolean).join("/")}`] : [];
  const mount = mounts.findLast(({ point }) => isWithin(cwd, point))?.point;
  const isBelow = mount !== undefined && own.every((point) => mount !== point && isWithin(mount, point));
  return [...new Set([...points, ...own, ...(isBelow ? [mount] : [])])];
}

/**
 * Mounts the root of a container at `path`. Only the OCI runtime needs this mount, and only while it creates the
 * container. Throws LAUNCH when `upper` is on a file system that overlayfs cannot write to.
 */
export function mountRoot([root]: readonly Layer[], path: string): void {
  if (root === undefined) throw new RangeError("there is no layer of /");
  mountLayer(root, path, 0);
}

/**
 * Mounts the layers besides `/`, each at its {@link mergedPath}, for a container in a user namespace. If the OCI runtime
 * mounted them in there, overlayfs would ignore trusted.overlay.opaque and show the hidden folders. Throws as
 * {@link mountRoot} does.
 */
export function mountFurtherLayers(layers: readonly Layer[]): void {
  for (const layer of layers.slice(1)) mountLayer(layer, mergedPath(layer), sys.MS_NODEV);
}

/** Unmounts what {@link mountFurtherLayers} has mounted for the container with this folder. */
export function unmountFurtherLayers(folder: string): void {
  const layers = join(folder, "layers");
  if (existsSync(layers)) for (const name of readdirSync(layers)) unmountRoot(join(layers, name, merged));
}

const merged = "merged";

/** Returns where {@link mountFurtherLayers} mounts a layer on the host. */
export function mergedPath({ upper }: Layer): string {
  return join(dirname(upper), merged);
}

function mountLayer(layer: Layer, path: string, flags: number): void {
  mkdirSync(path, { recursive: true });
  // The options have to fit into a page. With the short paths of descriptors, that is enough for every image.
  const descriptors: number[] = [];
  try {
    for (const folder of layer.below ?? []) descriptors.push(sys.open(folder, sys.O_PATH));
    const below = descriptors.map((fd) => `/proc/self/fd/${fd}`);
    sys.mount("overlay", path, "overlay", flags, layerOptions({ ...layer, below }).join(","));
  } catch (error) {
    if (!isKernelError(error, "EINVAL")) throw error;
    throw new WeftError(
      "LAUNCH",
      `cannot copy the files of ${layer.lower} for a command: ${layer.upper} has to be on a disk or a tmpfs, not on an overlay`,
      { cause: error },
    );
  } finally {
    for (const fd of descriptors) sys.close(fd);
  }
}

/**
 * Unmounts the root of a container and replaces its mount point by a new folder. Other mount namespaces may hold copies
 * of the mount, which disappear with the old folder. The OCI runtime requires that the folder exists.
 */
export function unmountRoot(path: string): void {
  if (!existsSync(path)) return;
  for (;;) {
    try {
      sys.umount(path, sys.MNT_DETACH);
    } catch (error) {
      if (!isKernelError(error, "EINVAL")) throw error;
      break; // no mount is left
    }
  }
  rmdirSync(path);
  mkdirSync(path);
}

/** Returns the overlayfs mount options of a layer (Documentation/filesystems/overlayfs.rst). */
export function layerOptions({ lower, below = [], upper, work }: Layer): readonly string[] {
  const escaped = (path: string) => path.replaceAll(/[\\,:]/g, "\\$&");
  return [
    `lowerdir=${[lower, ...below].map(escaped).join(":")}`,
    `upperdir=${escaped(upper)}`,
    `workdir=${escaped(work)}`,
  ];
}

/** Creates the folders of a layer and calls `fill` to add contents. Does nothing if an earlier start finished this. */
function makeLayer({ lower, upper, work }: Layer, fill: () => void): void {
  const ready = join(dirname(upper), "ready");
  if (existsSync(ready)) return;
  rmSync(dirname(upper), { recursive: true, force: true }); // left by an interrupted start
  mkdirSync(work, { recursive: true, mode: 0o700 });
  mkdirSync(upper);
  copyOwnerAndMode(upper, lower);
  fill();
  writeFileSync(ready, "");
}

/** Copies owner and mode from another folder. A command sees those of the upper folder, not of the lower one. */
function copyOwnerAndMode(folder: string, other: string): void {
  const found = lstatSync(other, { throwIfNoEntry: false });
  if (found?.isDirectory() !== true) return;
  chownSync(folder, found.uid, found.gid);
  chmodSync(folder, found.mode & 0o7777);
}

function makeMountPoints(root: Layer): void {
  for (const path of ["proc", "sys", "dev", ...mountedFiles.map((file) => dirname(file))])
    makeCoveringFolder(root, path);
  // The image's own files must not show here while the OCI runtime resolves mount targets (see mount-targets.ts).
  for (const path of kernelFolders) makeOpaque(join(root.upper, path));
  for (const file of mountedFiles) writeFileSync(join(root.upper, file), "");
}

/** Creates a folder and its parents in a layer's upper folder, with owner and mode of the folders that they cover. */
function makeCoveringFolder({ point, lower, below = [], upper }: Layer, path: string): string {
  const relative = path.startsWith("/") ? path.slice(point === "/" ? 1 : point.length + 1) : path;
  let part = "";
  for (const name of relative.split("/")) {
    part = join(part, name);
    if (existsSync(join(upper, part))) continue;
    mkdirSync(join(upper, part));
    const covered = [lower, ...below].find((folder) =>
      lstatSync(join(folder, part), { throwIfNoEntry: false }),
    );
    if (covered !== undefined) copyOwnerAndMode(join(upper, part), join(covered, part));
  }
  return join(upper, part);
}

/** Hides the files of a host's folder from the command by covering it with an opaque folder. */
function hide(layer: Layer, path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return;
  makeOpaque(makeCoveringFolder(layer, path));
}

/** Lets a folder of an upper layer show nothing of the layers below. */
function makeOpaque(folder: string): void {
  sys.setxattr(folder, "trusted.overlay.opaque", "y");
}

/** Creates the host's folders of /run, but no files. Services expect their folder there, usually made at boot. */
function copyRunFolders(root: Layer): void {
  for (const entry of readdirSync("/run", { withFileTypes: true }))
    if (entry.isDirectory()) makeCoveringFolder(root, join("/run", entry.name));
}

interface HostMount {
  readonly point: string;
  readonly type: string;
}

/** Returns the folders with mounts on the host, parents first (proc_pid_mountinfo(5)). */
function hostMounts(): readonly HostMount[] {
  const mounts = new Map<string, string>();
  for (const line of readFileSync("/proc/self/mountinfo", "utf8").split("\n")) {
    const [before = "", after = ""] = line.split(" - ");
    const point = before
      .split(" ")[4]
      ?.replaceAll(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8)));
    if (point !== undefined && point !== "") mounts.set(point, after.split(" ")[0] ?? ""); // hides earlier mounts
  }
  return [...mounts]
    .map(([point, type]) => ({ point, type }))
    .filter(({ point }) => lstatSync(point, { throwIfNoEntry: false })?.isDirectory() === true)
    .sort((a, b) => a.point.length - b.point.length);
}

/** Whether a normalized path is `folder` or lies below it. */
export function isWithin(path: string, folder: string): boolean {
  return path === folder || folder === "/" || path.startsWith(`${folder}/`);
}

function layerOf(path: string, layers: readonly Layer[]): Layer {
  const found = layers.findLast(({ point }) => isWithin(path, point)) ?? layers[0];
  if (found === undefined) throw new RangeError("there is no layer of /");
  return found;
}
