// Which nodes a slot's volumes allow. ../storage.ts explains bindings and claims.

import { nodeTable } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../store/index.ts";
import { hasEnded, type ServiceRecord, serviceTable, type TaskRecord } from "../records.ts";
import {
  type Binding,
  bindingKey,
  bindingTable,
  type Claim,
  claimants,
  type LocalVolume,
  localVolumes,
  statefulSlots,
} from "../storage.ts";
import { matches } from "./constraints.ts";
import { isWanted, type ServiceSlot } from "./slot.ts";
import type { TaskBoard } from "./task-board.ts";

/** The nodes that have one of a slot's volumes. */
export interface VolumeLocation extends LocalVolume {
  /** The slot's own binding, the bindings of other slots, or claims with this content. */
  readonly evidence: "bound" | "shared" | Claim["content"];
  /** Never empty. */
  readonly nodes: readonly Binding["node"][];
}

/** Returns where a slot's volumes are. Volumes that no eligible node is known to have are left out. */
export function locateVolumes(
  reader: StoreReader,
  service: Pick<ServiceRecord, "id" | "spec">,
  slot: number,
): readonly VolumeLocation[] {
  const { Name, Constraints } = service.spec;
  const own = bindingTable.list(reader, bindingKey(Name, slot));
  const isEligible = ({ id }: Binding["node"]) => {
    const node = nodeTable.get(reader, id);
    return node === undefined || matches(node, Constraints); // removing a node does not release its data
  };
  return localVolumes(service, slot).flatMap((volume, at): VolumeLocation | [] => {
    const bound = own.find(
      (binding) => localVolumes(service, slot, binding.node)[at]?.name === binding.volume,
    );
    if (bound !== undefined) return { ...volume, name: bound.volume, evidence: "bound", nodes: [bound.node] };

    const bindings = bindingTable.find(reader, "volume", volume.name);
    const claimed = (...contents: Claim["content"][]) => claimants(reader, volume.name, ...contents);
    const isTaken = ({ id }: Binding["node"]) =>
      volume.isPerNode && bindings.some((binding) => binding.service === Name && binding.node.id === id);
    const strongestFirst = [
      ["shared", [...new Map(bindings.map(({ node }) => [node.id, node])).values()]],
      // Beside local data, a network volume of the same name is just another copy.
      ["data", claimed("data").some(isEligible) ? claimed("data", "network") : []],
      ["network", claimed("network")],
      ["empty", volume.isWritable ? claimed("empty") : []],
    ] as const;
    for (const [evidence, holders] of strongestFirst) {
      const nodes = holders.filter((node) => isEligible(node) && !isTaken(node));
      if (nodes.length > 0) return { ...volume, evidence, nodes };
    }
    return [];
  });
}

/** Whether a task on any other node would lack its data. Otherwise the location is only a preference. */
export function isRequired({ evidence, isPerNode }: VolumeLocation): boolean {
  return evidence === "bound" || evidence === "network" || (evidence !== "empty" && !isPerNode);
}

/** Whether a node has a volume. */
export function isOn({ nodes }: VolumeLocation, node: Id): boolean {
  return nodes.some(({ id }) => id === node);
}

/** Returns `node1, node2` for the nodes of a location. */
export function nodeNames(reader: StoreReader, { nodes }: VolumeLocation): string {
  return nodes
    .map((node) => (nodeTable.get(reader, node.id) ?? node).hostname)
    .sort()
    .join(", ");
}

/** Returns the volumes that leave a service's tasks no other node, by node ID. */
export function boundNodes(reader: StoreReader, service: ServiceRecord): Record<string, string[]> {
  const bound: Record<string, string[]> = {};
  for (const { name, nodes } of statefulSlots(service)
    .flatMap((slot) => locateVolumes(reader, service, slot))
    .filter(isRequired))
    for (const { id } of nodes.length === 1 ? nodes : []) bound[id] = [...new Set(bound[id]).add(name)];
  return bound;
}

/** Returns the nodes that a task's volumes allow, whether or not they are available. Undefined if it has no local volume. */
export function nodesForVolumes(
  board: TaskBoard,
  slot: ServiceSlot,
  task: TaskRecord,
): readonly Id[] | undefined {
  const service = serviceAsOf(slot, task);
  if (localVolumes(service, task.slot).length === 0) return undefined;
  const locations = locateVolumes(board.reader, service, task.slot);
  let nodes = Array.from(board.index.nodes.all.values(), ({ node }) => node)
    .filter((node) => matches(node, service.spec.Constraints))
    .filter(({ id }) => locations.filter(isRequired).every((location) => isOn(location, id)));
  if (nodes.length <= 1) return nodes.map(({ id }) => id);

  const prefer = (isPreferred: (node: (typeof nodes)[number]) => boolean) => {
    if (nodes.some(isPreferred)) nodes = nodes.filter(isPreferred);
  };
  const nodesOf = ({ id }: ServiceRecord) => {
    const others = board
      .tasksBySlot(id)
      .filter((tasks) => tasks !== slot.tasks)
      .flat();
    return new Set(others.filter((other) => isWanted(other) && !hasEnded(other)).map(({ node }) => node));
  };
  // Services that share volumes go where any of them has data or a task, or else where all of them may run.
  const group = sharingGroup(board.reader, service);
  for (const location of group.flatMap((member) => locateVolumes(board.reader, member, 1)).filter(isRequired))
    prefer(({ id }) => isOn(location, id));
  for (const used of group.map(nodesOf)) prefer(({ id }) => used.has(id));
  for (const { spec } of group) prefer((node) => matches(node, spec.Constraints));
  for (const { name } of [service, ...group].flatMap((member) => localVolumes(member, task.slot)))
    prefer(({ id }) => !claimants(board.reader, name, "released").some((node) => node.id === id));
  // Each existing copy gets a replica before a new copy is created.
  for (const location of locations.filter((one) => !isRequired(one))) {
    const used = location.isPerNode ? nodesOf(service) : undefined;
    prefer(({ id }) => isOn(location, id) && !used?.has(id));
  }
  return nodes.map(({ id }) => id);
}

/**
 * Returns the services that belong on one node with `service`, including itself: single-replica writers and their readers, linked
 * directly or indirectly by local volumes.
 */
function sharingGroup(reader: StoreReader, service: ServiceRecord): readonly ServiceRecord[] {
  const volumesOf = (member: ServiceRecord) =>
    localVolumes(member, 1).filter(({ name }) => claimants(reader, name, "network").length === 0);
  const fitsOneNode = (member: ServiceRecord) =>
    member.spec.Mode === "replicated" &&
    (member.spec.Replicas <= 1 || !volumesOf(member).some(({ isWritable }) => isWritable));
  const share = (a: ServiceRecord, b: ServiceRecord) =>
    volumesOf(a).some((one) =>
      volumesOf(b).some((other) => one.name === other.name && (one.isWritable || other.isWritable)),
    );
  if (!fitsOneNode(service)) return [];
  const others = serviceTable.list(reader).filter((other) => other.id !== service.id && fitsOneNode(other));
  const group = new Set([service]);
  for (const member of group) for (const other of others) if (share(member, other)) group.add(other);
  return group.size > 1 ? [...group] : [];
}

/** Explains that a task is waiting for the node with its data. Undefined if it is waiting for something else. */
export function whyStranded(slot: ServiceSlot, task: TaskRecord): string | undefined {
  const { cluster, service } = slot;
  const obstacleOf = ({ id }: Binding["node"]) => {
    const [node, { state, reason }] = [cluster.node(id), cluster.statusOf(id)];
    if (node === undefined) return "was removed. Rejoin it or restore the volume on another node, then run";
    if (state !== "ready")
      return `is ${state} (${reason}). Bring the node back, or leave the data behind with`;
    if (node.availability !== "active")
      return `is set to ${node.availability}. Run weft node update --availability active ${node.hostname}, or leave the data behind with`;
    if (matches(node, service.spec.Constraints)) return undefined;
    return "does not match the service's constraints. Fix them or the node's labels, or leave the data behind with";
  };
  for (const location of locateVolumes(cluster.reader, serviceAsOf(slot, task), task.slot)) {
    const obstacles = location.nodes.map(obstacleOf);
    if (obstacles.includes(undefined)) continue;
    const node = nodeNames(cluster.reader, { ...location, nodes: location.nodes.slice(0, 1) });
    return `volume ${location.name} is on node ${node}, which ${obstacles[0]} weft volume release --node ${node} ${location.name}`;
  }
  return undefined;
}

/** Returns those of a task's volumes that `node` is known to have, and so must not create. */
export function requiredVolumes(
  slot: ServiceSlot,
  task: TaskRecord,
  node: Id,
): readonly string[] | undefined {
  const service = serviceAsOf(slot, task);
  if (localVolumes(service, task.slot).length === 0) return undefined;
  const { reader } = slot.cluster;
  const isBoundHere = (name: string) =>
    bindingTable.find(reader, "volume", name).some((binding) => binding.node.id === node);
  return localVolumes(service, task.slot, slot.cluster.node(node))
    .map(({ name }) => name)
    .filter(isBoundHere);
}

/** Returns the bindings that a prepared task creates by starting. They are recorded first, because its next report may never arrive. */
export function newBindings(slot: ServiceSlot, task: TaskRecord): readonly Binding[] {
  const { cluster } = slot;
  const [node, service] = [cluster.node(task.node), slot.service.spec.Name];
  if (node === undefined || task.onlyNode !== undefined) return [];
  const { id, hostname } = node;
  const written = cluster.writtenMounts(task);
  return localVolumes(serviceAsOf(slot, task), task.slot, node)
    .filter(
      ({ name, isWritable }) =>
        isWritable && written.some(({ source, kind }) => source === name && kind === "local"),
    )
    .filter(({ name }) => !bindingTable.has(cluster.reader, bindingKey(service, task.slot, name)))
    .map(({ name }) => ({ volume: name, service, slot: task.slot, node: { id, hostname }, task: task.id }));
}

/** Returns a service with the mounts of one of its tasks, which may be from an earlier version. */
function serviceAsOf({ cluster, service }: ServiceSlot, task: TaskRecord): ServiceRecord {
  return { ...service, spec: { ...service.spec, Container: cluster.templateOf(task).container } };
}
