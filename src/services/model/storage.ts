// Keeps tasks on the node that has their data.
//
// A local volume exists on only one node. When a task first starts with one, the managers record a *binding*
// of its slot to that node. Bindings are keyed by service name, so they outlive the service, and only the
// operator removes them. For data that predates a service, the managers query the nodes and record *claims*.
// Claims only affect placement until there is a binding.
//
// A host directory has no name to bind, so the record of where a replica last wrote to it serves as its binding.

import { resolve } from "node:path";
import { z } from "zod";
import { isGlobal, type Mount, ServiceSpec, type TaskContainer } from "../../api/index.ts";
import {
  ClusterTable,
  fabricTable,
  type NodeRecord,
  type NodeRecords,
  nodeTable,
  settingsKey,
} from "../../cluster/index.ts";
import { type Id, isDiscoverySocket, isDockerSocket } from "../../core/index.ts";
import { arrayOf, IdText, recordOf, type StoreReader, type Transaction } from "../../core/store/index.ts";
import { fillForSlot } from "./placeholders.ts";
import type { ImageConfig, StorageKind } from "./protocol.ts";
import type { ServiceRecord } from "./records.ts";

/** A volume with this label set to `true` does not pin tasks to its node. */
const disposableLabel = "weft.disposable";

/** The hostname is kept for messages after the node is removed. */
const Holder = recordOf({ id: IdText, hostname: z.string() });

export const VolumeBinding = recordOf({
  volume: z.string(),
  /** The service's name. */
  service: z.string(),
  slot: z.number(),
  node: Holder,
  /** When `node` was last set, in Unix ms. */
  changed: z.number().optional(),
  /** After a restore, the node that took over the volume since the backup. See volumes/binding-recovery.ts. */
  supersededBy: Holder.optional(),
  /** The task that created the binding. Absent if a deploy created it. */
  task: IdText.optional(),
  /** The path on the node, if the volume stands for a stack's project directory. */
  directory: z.string().optional(),
});
export type VolumeBinding = z.infer<typeof VolumeBinding>;

/** Volume bindings, keyed by {@link volumeBindingKey}. Nodes get them so that they can correct a restored backup. */
export const volumeBindingTable = new ClusterTable({
  name: "volume-bindings",
  schema: VolumeBinding,
  audience: "all nodes",
  indexes: { volume: ({ volume }) => volume },
});

/** Returns the key of a binding. Without a volume, returns the prefix of a slot's bindings. */
export function volumeBindingKey(service: string, slot: number, volume = ""): string {
  return `${service}/${slot}/${volume}`;
}

export function putBinding(transaction: Transaction, binding: VolumeBinding): void {
  volumeBindingTable.put(
    transaction,
    volumeBindingKey(binding.service, binding.slot, binding.volume),
    binding,
  );
}

/** The storage that a replica last wrote to at one path. */
export const ReplicaData = recordOf({
  /** The service's name. */
  service: z.string(),
  /** 0 stands for all tasks of a global service. */
  slot: z.number(),
  target: z.string(),
  /** A volume name or host path. */
  source: z.string(),
  /** The volume that stands for the project directory, if `source` is in it. */
  project: z.string().optional(),
  node: Holder,
  /** Set if `source` is a host directory on a network file system. */
  isShared: z.literal(true).optional(),
  /** Set if `source` is a host directory that the replica has had to itself. Scaling up doesn't make it disposable. */
  wasAlone: z.literal(true).optional(),
  /** The service's stack and image repository, by which a renamed service is recognized. */
  stack: z.string().optional(),
  repository: z.string(),
  /** Set after a rename, until the replica has started under its new name. */
  previousName: z.string().optional(),
  /** In Unix ms. */
  changed: z.number(),
});
export type ReplicaData = z.infer<typeof ReplicaData>;

/** Keyed by {@link dataKey}. Like bindings, these records outlive their service, and nodes get them. */
export const dataTable = new ClusterTable({
  name: "replica-data",
  schema: ReplicaData,
  audience: "all nodes",
});

export function dataKey({ service, slot, target }: Pick<ReplicaData, "service" | "slot" | "target">): string {
  return volumeBindingKey(service, slot, target);
}

/** Whether a service mounts a replica's data where the replica had it, if only read-only. */
export function mountsData(service: Pick<ServiceRecord, "id" | "spec">, data: ReplicaData): boolean {
  return service.spec.Container.Command.Mounts.some(
    ({ Source, Target }) =>
      resolve("/", Target) === data.target &&
      fillForSlot(Source, service, data.slot, data.node) === data.source,
  );
}

/** Directories of sockets, devices and kernel interfaces, which hold no data. */
const systemDirectory = /^\/(dev|proc|sys|(var\/)?run(?!\/media))(\/|$)/;

/** Mount points for a container's own logs, which are not worth an outage. */
const logDirectory = /^\/var\/log(\/|$)/;

/**
 * Whether `data` is a host directory that ties its replica to a node. Replicas that have always mounted the same path
 * can't expect their own files there. A project directory has a binding instead.
 */
export function pinsReplica(
  { spec }: Pick<ServiceRecord, "spec">,
  data: Pick<ReplicaData, "source" | "target" | "project" | "isShared" | "wasAlone">,
): boolean {
  const { source, target, project, isShared, wasAlone } = data;
  if (!source.startsWith("/") || systemDirectory.test(source) || logDirectory.test(target)) return false;
  if (project !== undefined || isShared || isGlobal(spec) || spec.Failover === "auto") return false;
  const mount = spec.Container.Command.Mounts.find(({ Target }) => resolve("/", Target) === target);
  if (mount === undefined || mount.ReadOnly) return false;
  return spec.Replicas <= 1 || wasAlone === true || mount.Source.includes(".Task.Slot");
}

/** Returns the host directories that tie a slot to a node. */
export function pinningDirectories(
  reader: StoreReader,
  service: Pick<ServiceRecord, "id" | "spec">,
  slot: number,
): readonly ReplicaData[] {
  if (!service.spec.Container.Command.Mounts.some(({ Type }) => Type === "bind")) return [];
  return dataTable
    .list(reader, volumeBindingKey(service.spec.Name, slot))
    .filter((data) => pinsReplica(service, data));
}

/**
 * Transfers a volume's bindings on the node `from` to another node. Without `to`, deletes them, and lets the
 * replicas start without that data. `now` is in Unix ms.
 */
export function rebind(
  transaction: Transaction,
  volume: string,
  from: Id,
  to: NodeRecord | undefined,
  now: number,
): void {
  const moved = to && { node: { id: to.id, hostname: to.hostname }, changed: now };
  for (const binding of volumeBindingTable.find(transaction, "volume", volume)) {
    if (binding.node.id !== from && binding.supersededBy?.id !== from) continue;
    // Choosing between the two copies settles which is current. Moving the older one elsewhere does not.
    const supersededBy = [from, to?.id].includes(binding.supersededBy?.id) ? undefined : binding.supersededBy;
    if (moved) putBinding(transaction, { ...binding, ...moved, supersededBy });
    else volumeBindingTable.delete(transaction, volumeBindingKey(binding.service, binding.slot, volume));
  }
  for (const [key, data] of dataTable.entries(transaction)) {
    if ((data.project ?? data.source) !== volume || data.node.id !== from) continue;
    if (moved) dataTable.put(transaction, key, { ...data, ...moved });
    else dataTable.delete(transaction, key);
  }
}

/** For each node, the time of the last restore after which it has reported its bindings, in Unix ms. */
export const recoveryTable = new ClusterTable({
  name: "binding-recovery",
  schema: z.number(),
  audience: "all nodes",
  deleteWithNode: true,
});

/** Whether the cluster was restored from a backup, and a node has yet to say what has changed since. */
export function awaitsRecovery(reader: StoreReader, node: Id): boolean {
  const restored = fabricTable.get(reader, settingsKey)?.restored;
  return restored !== undefined && recoveryTable.get(reader, node) !== restored;
}

/** Like {@link awaitsRecovery}, for this node. Returns the time of the restore, in Unix ms. */
export function unreportedRestore(records: NodeRecords): number | undefined {
  const restored = records.fabric?.restored;
  return records.get(recoveryTable, records.member?.node ?? "") === restored ? undefined : restored;
}

/** A reason why several copies of a program write to the same storage. `replicas` includes global mode. */
const Sharing = z.enum(["replicas", "start-first", "services"]);
export type Sharing = z.infer<typeof Sharing>;

/** The sharing that a Compose file or `service create` has stated, by {@link sharingKey}. Outlives services. */
export const sharingTable = new ClusterTable({
  name: "shared-storage",
  schema: arrayOf(Sharing),
  audience: "managers",
});

/** Returns the key for a mount's volume name or host path. The first slot stands for all of them. */
export function sharingKey(service: Pick<ServiceRecord, "id" | "spec">, { Source }: Mount): string {
  return fillForSlot(Source, service, 1);
}

const Claim = recordOf({
  node: IdText,
  /** `released`: a stale copy that the operator abandoned. `unknown`: the node did not respond. */
  content: z.enum(["data", "empty", "network", "released", "unknown"]),
  /** Creation time, to distinguish a released copy from a new volume with the same name. */
  created: z.number().optional(),
});
export type Claim = z.infer<typeof Claim>;

/** The nodes that last reported having a volume, by volume name. */
export const claimTable = new ClusterTable({
  name: "volume-claims",
  schema: arrayOf(Claim),
  audience: "managers",
});

/** Returns the nodes whose copy of a volume is in one of the states in `contents`. */
export function claimants(
  reader: StoreReader,
  volume: string,
  ...contents: readonly Claim["content"][]
): readonly NodeRecord[] {
  const claims = (claimTable.get(reader, volume) ?? []).filter(({ content }) => contents.includes(content));
  return claims.flatMap(({ node }) => nodeTable.get(reader, node) ?? []);
}

/** Each node's report about its copy of a volume, keyed by volume name. */
export type VolumeClaims = ReadonlyMap<string, readonly Claim[]>;

export function putClaims(transaction: Transaction, claims: VolumeClaims): void {
  for (const [volume, list] of claims)
    if (list.length === 0) claimTable.delete(transaction, volume);
    else claimTable.put(transaction, volume, list);
}

const networkFilesystem = /^(nfs4?|cifs|smb3|ceph|glusterfs|lustre|9p|virtiofs|fuse\..+)$/;

/** Classifies a volume of the local driver by its options and labels. */
export function volumeKind(settings: Mount["Volume"]): StorageKind {
  const type = settings?.Options.type ?? "";
  if (networkFilesystem.test(type)) return "network";
  return type === "tmpfs" || settings?.Labels[disposableLabel] === "true" ? "disposable" : "local";
}

/** Whether a mount might hold persistent, writable data. Only the task's node knows for sure. */
export function mayPersistWrites({ Type, Source, ReadOnly, Volume }: Mount): boolean {
  if (isDockerSocket(Source) || isDiscoverySocket(Source)) return false;
  return Type !== "tmpfs" && Source !== "" && !ReadOnly && volumeKind(Volume) !== "disposable";
}

/** Whether a mount's source depends on the task, so that no other task would mount it. */
export function isPerTask({ Source }: Mount): boolean {
  return /\.Task\.(ID|Name)/.test(Source);
}

/** Whether a mount is at or below a path that an image declares with `VOLUME`, as database images do. */
export function isImageVolume({ Volumes }: Pick<ImageConfig, "Volumes">, { Target }: Mount): boolean {
  return Volumes.some((path) => `${resolve("/", Target)}/`.startsWith(`${resolve("/", path)}/`));
}

/** Returns the `VOLUME` paths of an image that get an anonymous volume, even if a parent is mounted. */
export function unmountedVolumes(
  { Command }: TaskContainer,
  declared: readonly string[] = [],
): readonly string[] {
  const targets = Command.Mounts.map(({ Target }) => resolve("/", Target));
  return declared.filter((path) => !targets.includes(resolve("/", path)));
}

/** Warns about {@link unmountedVolumes}. */
export function unmountedVolumeWarnings(
  service: string,
  container: TaskContainer,
  declared: readonly string[] = [],
): readonly string[] {
  const paths = unmountedVolumes(container, declared);
  if (paths.length === 0) return [];
  return [
    `the image of service ${service} stores data in ${paths.join(", ")}, which is lost whenever a task is replaced. Mount a named volume there to keep it`,
  ];
}

/** A named volume that appears to be node-local, judging by the service spec. */
export interface LocalVolume {
  readonly name: string;
  readonly isWritable: boolean;
  /** Whether several replicas write to this volume, in which case each node has its own copy. */
  readonly isPerNode: boolean;
}

/** Returns the local volumes of a slot. Without `node`, names keep their node placeholders. */
export function localVolumes(
  service: Pick<ServiceRecord, "id" | "spec">,
  slot: number,
  node?: Pick<NodeRecord, "id" | "hostname">,
): readonly LocalVolume[] {
  const { Container, Replicas } = service.spec;
  const named = Container.Command.Mounts.filter(
    ({ Type, Source, Volume }) => Type === "volume" && Source !== "" && volumeKind(Volume) === "local",
  )
    .filter((mount) => !isPerTask(mount))
    .map(({ Source, ReadOnly }) => ({
      name: fillForSlot(Source, service, slot, node),
      isWritable: !ReadOnly,
      isPerNode: !ReadOnly && Replicas > 1 && !Source.includes(".Task.Slot"),
    }));
  // A project directory counts as read-only, because tasks never create or bind a copy of it.
  const project = projectOf(service.spec);
  return project ? [...named, { name: project.Volume, isWritable: false, isPerNode: false }] : named;
}

/** Returns the project directory of a service's relative bind mounts. See ../manager/project-files.ts. */
export function projectOf({ Container }: ServiceSpec): Mount["Project"] {
  return Container.Command.Mounts.find(({ Project }) => Project !== undefined)?.Project;
}

/** Returns the replica numbers of a replicated service with local volumes, or an empty list. */
export function statefulSlots(service: Pick<ServiceRecord, "id" | "spec">): readonly number[] {
  if (isGlobal(service.spec) || localVolumes(service, 1).length === 0) return [];
  return Array.from({ length: service.spec.Replicas }, (_, index) => index + 1);
}

/**
 * Services with local volumes or static addresses that an ordered deploy has not reached yet, keyed by
 * `STACK/SERVICE`. The first service to use a shared volume decides where it lives, so placement has to consider
 * the later ones too. Their addresses are reserved under `id`.
 */
export const pendingServiceTable = new ClusterTable({
  name: "pending-services",
  schema: recordOf({ id: IdText, spec: ServiceSpec }),
  audience: "managers",
});
