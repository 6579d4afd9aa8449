// Says which of a service's mounts are storage: files that must outlive a task. The answers depend only on the spec and
// on what a node finds behind a mount.

import { resolve } from "node:path";
import { isGlobal, isJob, type Mount, type ServiceSpec } from "../../api/index.ts";
import { isDiscoverySocket, isDockerSocket } from "../../core/index.ts";
import { fillForSlot } from "../model/placeholders.ts";
import type { ImageConfig, StorageKind } from "../model/protocol.ts";
import type { ServiceRecord } from "../model/records.ts";

/** A service that exists, or that a request is about to create. */
export type Service = Pick<ServiceRecord, "id" | "spec">;

/** A volume with this label set to `true` is not storage. */
const disposableLabel = "weft.disposable";

const networkFileSystem = /^(nfs4?|cifs|smb3|ceph|glusterfs|lustre|9p|virtiofs|fuse\..+)$/;

/** The root, and the host directories for devices, kernel interfaces and modules, sockets, temporary files and logs. */
const systemDirectory =
  /^\/($|(dev|proc|sys|(usr\/)?lib\/modules|tmp|var\/log|(var\/)?run(?!\/media))(\/|$))/;

/**
 * Whether a mount with a source is storage. `kind` is what a node has found behind it, where `disposable` includes
 * files. The rules also leave out a read-only path that no service writes to.
 */
export function isStorage(mount: Mount, failover: ServiceSpec["Failover"], kind?: StorageKind): boolean {
  const { Type, Source, Project } = mount;
  if (kind === "disposable" || !mayPersistWrites({ ...mount, ReadOnly: false }) || isPerTask(mount))
    return false;
  if (Type === "volume") return true;
  if (Project === undefined && systemDirectory.test(resolve(Source))) return false;
  return kind === "network" || failover !== "auto";
}

/** Whether what a task writes to a mount may outlive it. Such a task doesn't overlap its replacement by default. */
export function mayPersistWrites({ Type, Source, ReadOnly, Volume }: Mount): boolean {
  if (isDockerSocket(Source) || isDiscoverySocket(Source)) return false;
  return Type !== "tmpfs" && Source !== "" && !ReadOnly && volumeKind(Volume) !== "disposable";
}

/** Classifies a volume of the local driver by its options and labels. */
export function volumeKind(settings: Mount["Volume"]): StorageKind {
  const type = settings?.Options.type ?? "";
  if (networkFileSystem.test(type)) return "network";
  return type === "tmpfs" || settings?.Labels[disposableLabel] === "true" ? "disposable" : "local";
}

function isPerTask({ Source }: Mount): boolean {
  return /\.Task\.(ID|Name)/.test(Source);
}

/** Whether each replica has its own storage at a mount, because the source names its slot or its node. */
export function isPerReplica({ Source }: Mount): boolean {
  return /\{\{\s*\.(Task\.Slot|Node\.(ID|Hostname))/.test(Source);
}

/** One slot's use of storage. */
export interface StorageUse {
  readonly mount: Mount;
  /** A volume name or a normalized host path. It keeps its node placeholders unless a node was given. */
  readonly source: string;
  readonly target: string;
  /** The volume that stands for the path `source`: a project's, or one with the option `o=bind`. */
  readonly volume?: string | undefined;
}

/** Lists the mounts of a slot that are storage as far as the spec can tell. */
export function storageUses(
  service: Service,
  slot: number,
  node?: Parameters<typeof fillForSlot>[3],
): readonly StorageUse[] {
  const { Container, Failover } = service.spec;
  const fill = (text: string) => normalized(fillForSlot(text, service, slot, node));
  return Container.Command.Mounts.filter((mount) => isStorage(mount, Failover, "network")).flatMap(
    (mount) => {
      const use = { mount, source: fill(mount.Source), target: resolve("/", mount.Target) };
      const { device = "", o = "" } = mount.Volume?.Options ?? {};
      const isAlias = /\br?bind\b/.test(o) && isPath(device) && !systemDirectory.test(resolve(device));
      if (isAlias) return [use, { ...use, source: fill(device), volume: use.source }];
      return [{ ...use, volume: mount.Project?.Volume }];
    },
  );
}

/** Returns the slots of a service's replicas. A global service has none. */
export function slotsOf({ spec }: Service): readonly number[] {
  return Array.from({ length: isGlobal(spec) ? 0 : spec.Replicas }, (_, at) => at + 1);
}

/** Returns the slots whose storage may differ. The first stands for all that share it, and 0 for a global service's. */
export function distinctSlots({ spec }: Service): readonly number[] {
  if (isGlobal(spec)) return [0];
  const count = spec.Container.Command.Mounts.some(isPerReplica) ? Math.max(spec.Replicas, 1) : 1;
  return Array.from({ length: count }, (_, at) => at + 1);
}

export function isPath(source: string): boolean {
  return source.startsWith("/");
}

export function normalized(source: string): string {
  return isPath(source) ? resolve(source) : source;
}

/** Whether two sources have files in common: they are the same, or one directory contains the other. */
export function overlaps(one: string, other: string): boolean {
  return one === other || (isPath(one) && (one.startsWith(`${other}/`) || other.startsWith(`${one}/`)));
}

/** Formats a source for messages, such as `volume data` or `directory /srv/data`. */
export function describeSource(source: string): string {
  return `${isPath(source) ? "directory" : "volume"} ${source}`;
}

/** Returns the project directory of a service's relative bind mounts. See ../manager/project-files.ts. */
export function projectOf({ Container }: ServiceSpec): Mount["Project"] {
  return Container.Command.Mounts.find(({ Project }) => Project !== undefined)?.Project;
}

/** Whether a service's anonymous volumes belong to its slots. A job's are deleted with its task. */
export function keepsVolumes(spec: ServiceSpec): boolean {
  return !isJob(spec);
}

/** Returns the name of a slot's anonymous volume. A global service has slot 0, and one such volume on each node. */
export function slotVolume(service: string, slot: number, target: string): string {
  const path = resolve("/", target)
    .slice(1)
    .replace(/[^\w.]/g, (char) => {
      if (char === "/") return "-";
      // Two paths may have no ASCII characters to tell them apart.
      return char < "\x80" ? "--" : `--${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
    });
  return `${service}${slot > 1 ? `.${slot}` : ""}.anonymous.${path}`;
}

/**
 * Returns the paths whose anonymous volumes are storage: those that the mounts ask for, and the image's unmounted
 * ones, except in system directories.
 */
export function anonymousTargets(
  mounts: readonly Mount[],
  declared: readonly string[] = [],
): readonly string[] {
  const targetOf = ({ Target }: Mount) => resolve("/", Target);
  const mounted = mounts.map(targetOf);
  const own = mounts.filter(
    ({ Type, Source, Volume }) => Type === "volume" && Source === "" && volumeKind(Volume) === "local",
  );
  const fromImage = declared.map((path) => resolve("/", path)).filter((path) => !mounted.includes(path));
  return [...new Set([...own.map(targetOf), ...fromImage])].filter((path) => !systemDirectory.test(path));
}

/** Names the anonymous volumes that a slot's own mounts ask for. Someone may import data into them before it starts. */
export function declaredSlotVolumes(
  { spec }: Service,
  slot: number,
  mounts: readonly Mount[] = spec.Container.Command.Mounts,
): readonly string[] {
  const targets = keepsVolumes(spec) ? anonymousTargets(mounts) : [];
  return targets.map((target) => slotVolume(spec.Name, slot, target));
}

/** Whether a mount is at or below a path that an image declares with `VOLUME`, as database images do. */
export function isImageVolume({ Volumes }: Pick<ImageConfig, "Volumes">, { Target }: Mount): boolean {
  return Volumes.some((path) => `${resolve("/", Target)}/`.startsWith(`${resolve("/", path)}/`));
}
