// Keeps tasks on the node that has their data.
//
// A local volume exists on only one node. When a task first starts with one, the managers record a *binding*
// of its slot to that node. Bindings are keyed by service name, so they outlive the service, and only the
// operator removes them. For data that predates a service, the managers query the nodes and record *claims*.
// Claims only affect placement until there is a binding.

import { z } from "zod";
import { isGlobal, type Mount, ServiceSpec } from "../../api/index.ts";
import { ClusterTable, type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { type Id, isDiscoverySocket, isDockerSocket } from "../../core/index.ts";
import { arrayOf, IdText, recordOf, type StoreReader, type Transaction } from "../../core/store/index.ts";
import { fillForSlot } from "./placeholders.ts";
import type { StorageKind } from "./protocol.ts";
import type { ServiceRecord } from "./records.ts";

/** A volume with this label set to `true` does not pin tasks to its node. */
export const disposableLabel = "weft.disposable";

const Binding = recordOf({
  volume: z.string(),
  /** The service's name. */
  service: z.string(),
  slot: z.number(),
  /** The hostname is kept for messages after the node is removed. */
  node: recordOf({ id: IdText, hostname: z.string() }),
  /** The task that created the binding. Absent if a deploy created it. */
  task: IdText.optional(),
  /** The path on the node, if the volume stands for a stack's project directory. */
  directory: z.string().optional(),
});
export type Binding = z.infer<typeof Binding>;

/** Volume bindings, keyed by {@link bindingKey}. */
export const bindingTable = new ClusterTable({
  name: "volume-bindings",
  schema: Binding,
  audience: "managers",
  indexes: { volume: ({ volume }) => volume },
});

/** Returns the key of a binding. Without a volume, returns the prefix of a slot's bindings. */
export function bindingKey(service: string, slot: number, volume = ""): string {
  return `${service}/${slot}/${volume}`;
}

/** Transfers a volume's bindings on the node `from` to another node. Without `to`, deletes them. */
export function rebind(transaction: Transaction, volume: string, from: Id, to: NodeRecord | undefined): void {
  for (const binding of bindingTable.find(transaction, "volume", volume)) {
    if (binding.node.id !== from) continue;
    const key = bindingKey(binding.service, binding.slot, volume);
    if (to === undefined) bindingTable.delete(transaction, key);
    else bindingTable.put(transaction, key, { ...binding, node: { id: to.id, hostname: to.hostname } });
  }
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
    .filter(({ Source }) => !/\.Task\.(ID|Name)/.test(Source)) // no later task would mount the same volume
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
 * Services with local volumes that an ordered deploy has not reached yet, keyed by `STACK/SERVICE`. The first
 * service to use a shared volume decides where it lives, so placement has to consider the later ones too.
 */
export const pendingServiceTable = new ClusterTable({
  name: "pending-services",
  schema: recordOf({ id: IdText, spec: ServiceSpec }),
  audience: "managers",
});
