// Places tasks on the nodes that have their volumes. See ../model/storage.ts for the data model.

import { isGlobal } from "../../api/index.ts";
import { findNode, type NodeRecord, nodeTable, uniqueNameOf } from "../../cluster/index.ts";
import { type Id, shellQuote, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { matches } from "../model/constraints.ts";
import { isOneOff } from "../model/jobs.ts";
import { hasEnded, type ServiceRecord, serviceTable, type TaskRecord } from "../model/records.ts";
import {
  awaitsRecovery,
  type Claim,
  claimants,
  type LocalVolume,
  localVolumes,
  pendingServiceTable,
  pinningDirectories,
  projectOf,
  statefulSlots,
  type VolumeBinding,
  volumeBindingKey,
  volumeBindingTable,
} from "../model/storage.ts";
import { whyWithoutData } from "./replica-data.ts";
import { isWanted, type Obstacle, type ServiceSlot } from "./slot.ts";
import type { TaskBoard } from "./task-board.ts";

type VolumeUser = Pick<ServiceRecord, "id" | "spec">;

/** The nodes that have one of a slot's volumes. */
export interface VolumeLocation extends LocalVolume {
  /**
   * `bound` means that this replica pinned the volume, and `shared` means that another replica did. Other
   * values come from node reports.
   */
  readonly evidence: "bound" | "shared" | Claim["content"];
  /** Never empty. */
  readonly nodes: readonly VolumeBinding["node"][];
}

/** Locates a slot's volumes, omitting those not known to exist on any eligible node. */
export function locateVolumes(
  reader: StoreReader,
  service: Pick<ServiceRecord, "id" | "spec">,
  slot: number,
): readonly VolumeLocation[] {
  const { Name, Constraints } = service.spec;
  const own = volumeBindingTable.list(reader, volumeBindingKey(Name, slot));
  const isEligible = ({ id }: VolumeBinding["node"]) => {
    const node = nodeTable.get(reader, id);
    return node === undefined || matches(node, Constraints); // removing a node does not release its data
  };
  return localVolumes(service, slot).flatMap((volume, at): VolumeLocation | [] => {
    const bound = own.find(
      (binding) => localVolumes(service, slot, binding.node)[at]?.name === binding.volume,
    );
    if (bound !== undefined) return { ...volume, name: bound.volume, evidence: "bound", nodes: [bound.node] };

    const bindings = volumeBindingTable.find(reader, "volume", volume.name);
    const claimed = (...contents: Claim["content"][]) => claimants(reader, volume.name, ...contents);
    const isTaken = ({ id }: VolumeBinding["node"]) =>
      volume.isPerNode && bindings.some((binding) => binding.service === Name && binding.node.id === id);
    const strongestFirst = [
      ["shared", [...new Map(bindings.map(({ node }) => [node.id, node])).values()]],
      // If local data exists, a network volume with the same name is just another copy.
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

/** Whether the task must run at this location to reach its data, rather than just preferring it. */
export function isRequired({ evidence, isPerNode }: VolumeLocation): boolean {
  return evidence === "bound" || evidence === "network" || (evidence !== "empty" && !isPerNode);
}

/** Returns the volumes and host directories that a slot can't start without. */
function requiredLocations(
  reader: StoreReader,
  service: VolumeUser,
  slot: number,
): readonly VolumeLocation[] {
  const directories = pinningDirectories(reader, service, slot).map(
    ({ source, node }) =>
      ({ name: source, isWritable: true, isPerNode: false, evidence: "bound", nodes: [node] }) as const,
  );
  return [...locateVolumes(reader, service, slot).filter(isRequired), ...directories];
}

/** Whether the volume is present on `node`. */
export function isOn({ nodes }: VolumeLocation, node: Id): boolean {
  return nodes.some(({ id }) => id === node);
}

/** Formats a location's hostnames, such as `node1, node2`. */
export function nodeNames(reader: StoreReader, { nodes }: VolumeLocation): string {
  return nodes
    .map(({ id, hostname }) => {
      const node = nodeTable.get(reader, id);
      return node === undefined ? hostname : uniqueNameOf(node);
    })
    .sort()
    .join(", ");
}

/** Returns the nodes that the scheduler has to choose from for a slot, given its constraints and its data. */
export function possibleNodes(
  reader: StoreReader,
  service: ServiceRecord,
  slot: number,
): readonly NodeRecord[] {
  const required = isGlobal(service.spec) ? [] : requiredLocations(reader, service, slot);
  const nodes = nodeTable
    .list(reader)
    .filter((node) => matches(node, service.spec.Constraints) && required.every((one) => isOn(one, node.id)));
  const active = nodes.filter(({ availability }) => availability === "active");
  return active.length > 0 ? active : nodes; // the task waits for them
}

/** Returns the volumes and directories that pin a service's tasks to a single node, by node ID. */
export function boundNodes(reader: StoreReader, service: ServiceRecord): Record<string, string[]> {
  const bound: Record<string, string[]> = {};
  const { spec } = service;
  const slots = isGlobal(spec) ? [] : Array.from({ length: spec.Replicas }, (_, at) => at + 1);
  for (const { name, nodes } of slots.flatMap((slot) => requiredLocations(reader, service, slot)))
    for (const { id } of nodes.length === 1 ? nodes : []) bound[id] = [...new Set(bound[id]).add(name)];
  return bound;
}

/**
 * Returns the volumes on a node that a replica would wait for or start with, each with the name of its service.
 * No cleanup may delete them. Throws VOLUME_CONFLICT right after a restore, when the records are incomplete.
 */
export function reservedVolumes(reader: StoreReader, id: Id): ReadonlyMap<string, string> {
  const node = findNode(nodeTable.list(reader), id);
  if (awaitsRecovery(reader, id))
    throw new WeftError(
      "VOLUME_CONFLICT",
      `node ${node.hostname} has not reported its volumes since the cluster was restored. Try again once it is ready`,
    );
  const reserved = new Map<string, string>();
  // A volume is unbound if it is read-only, belongs to a global service, or its service has yet to start.
  for (const service of [...serviceTable.list(reader), ...pendingServiceTable.list(reader)]) {
    if (!matches(node, service.spec.Constraints)) continue;
    for (const slot of new Set([1, ...statefulSlots(service)])) {
      const required = isGlobal(service.spec) ? [] : locateVolumes(reader, service, slot).filter(isRequired);
      for (const { name } of localVolumes(service, slot, node)) {
        const isElsewhere = required.some((location) => location.name === name && !isOn(location, node.id));
        const isReleased = claimants(reader, name, "released").some((one) => one.id === id);
        if (!isElsewhere && !isReleased) reserved.set(name, service.spec.Name);
      }
    }
  }
  for (const { volume, service, node: holder, supersededBy } of volumeBindingTable.list(reader))
    if ([holder.id, supersededBy?.id].includes(node.id) && !reserved.has(volume))
      reserved.set(volume, service);
  return reserved;
}

/** Whether a prepared task would start with its data. Bindings can change while a node prepares it. */
export function hasItsData(slot: ServiceSlot, task: TaskRecord): boolean {
  const { node, onlyNode } = task;
  if (node === undefined || onlyNode !== undefined) return true;
  const required = requiredLocations(slot.cluster.reader, serviceAsOf(slot, task), task.slot);
  return whyBlocked(slot, task) === undefined && required.every((one) => isOn(one, node));
}

function whyBlocked({ cluster, service }: ServiceSlot, task: TaskRecord): Obstacle | undefined {
  return whyWithoutData(cluster.reader, service, task.slot);
}

/**
 * Returns the nodes that suit a task's local volumes and directories, including nodes that aren't ready. Returns
 * undefined if the task has none.
 */
export function nodesForVolumes(
  board: TaskBoard,
  slot: ServiceSlot,
  task: TaskRecord,
): readonly Id[] | undefined {
  if (whyBlocked(slot, task) !== undefined) return [];
  const service = serviceAsOf(slot, task);
  const required = requiredLocations(board.reader, service, task.slot);
  if (required.length === 0 && localVolumes(service, task.slot).length === 0) return undefined;
  if (isProjectReleased(board.reader, service)) return [];
  const locations = locateVolumes(board.reader, service, task.slot);
  let nodes = Array.from(board.index.nodes.all.values(), ({ node }) => node)
    .filter((node) => matches(node, service.spec.Constraints))
    .filter(({ id }) => required.every((location) => isOn(location, id)));
  if (nodes.length <= 1) return nodes.map(({ id }) => id);

  const prefer = (isPreferred: (node: (typeof nodes)[number]) => boolean) => {
    if (nodes.some(isPreferred)) nodes = nodes.filter(isPreferred);
  };
  const nodesOf = ({ id }: VolumeUser) => {
    const others = board
      .tasksBySlot(id)
      .filter((tasks) => tasks !== slot.tasks)
      .flat();
    return new Set(others.filter((other) => isWanted(other) && !hasEnded(other)).map(({ node }) => node));
  };
  // Colocate services that share volumes. Prefer nodes that already have the group's data or tasks, then
  // nodes that satisfy the constraints of every service in the group.
  const group = sharingGroup(board.reader, service);
  for (const location of group.flatMap((member) => locateVolumes(board.reader, member, 1)).filter(isRequired))
    prefer(({ id }) => isOn(location, id));
  for (const used of group.map(nodesOf)) prefer(({ id }) => used.has(id));
  for (const { spec } of group) prefer((node) => matches(node, spec.Constraints));
  for (const { name } of [service, ...group].flatMap((member) => localVolumes(member, task.slot)))
    prefer(({ id }) => !claimants(board.reader, name, "released").some((node) => node.id === id));
  // Prefer nodes with an existing copy of the volume over creating a new copy.
  for (const location of locations.filter((one) => !isRequired(one))) {
    const used = location.isPerNode ? nodesOf(service) : undefined;
    prefer(({ id }) => isOn(location, id) && !used?.has(id));
  }
  return nodes.map(({ id }) => id);
}

/**
 * Returns the services that should run on the same node because they share local volumes, directly or
 * indirectly. Includes `service`. Excludes services in which several replicas write to the volume.
 */
function sharingGroup(reader: StoreReader, service: VolumeUser): readonly VolumeUser[] {
  const volumesOf = (member: VolumeUser) =>
    localVolumes(member, 1).filter(({ name }) => claimants(reader, name, "network").length === 0);
  const fitsOneNode = (member: VolumeUser) =>
    !isGlobal(member.spec) &&
    (member.spec.Replicas <= 1 || !volumesOf(member).some(({ isWritable }) => isWritable));
  const share = (a: VolumeUser, b: VolumeUser) =>
    volumesOf(a).some((one) =>
      volumesOf(b).some((other) => one.name === other.name && (one.isWritable || other.isWritable)),
    );
  if (!fitsOneNode(service)) return [];
  const others = [...serviceTable.list(reader), ...pendingServiceTable.list(reader)].filter(
    (other) => other.id !== service.id && fitsOneNode(other),
  );
  const group = new Set([service]);
  for (const member of group) for (const other of others) if (share(member, other)) group.add(other);
  return group.size > 1 ? [...group] : [];
}

/** Whether the service has relative bind mounts on no known node. Only a deploy can bind them again. */
function isProjectReleased(reader: StoreReader, { spec }: ServiceRecord): boolean {
  const project = projectOf(spec);
  return project !== undefined && volumeBindingTable.find(reader, "volume", project.Volume).length === 0;
}

/** Returns why the task can't run, if its data or the node with its data is unavailable. */
export function whyStranded(slot: ServiceSlot, task: TaskRecord): Obstacle | undefined {
  const { cluster } = slot;
  const blocked = whyBlocked(slot, task);
  if (blocked !== undefined) return blocked;
  if (isProjectReleased(cluster.reader, serviceAsOf(slot, task))) {
    const message =
      "the stack's project directory was released. Run weft stack deploy on the manager that has the files";
    return { cause: ["project-released"], message };
  }
  for (const { name: volume, nodes } of locateVolumes(cluster.reader, serviceAsOf(slot, task), task.slot)) {
    const problems = nodes.map(({ id }) => nodeProblem(slot, id));
    const [holder, code] = [nodes[0], problems[0]];
    if (holder === undefined || code === undefined || problems.includes(undefined)) continue;
    const [node, { state, reason }] = [cluster.node(holder.id), cluster.statusOf(holder.id)];
    const name = node === undefined ? holder.hostname : uniqueNameOf(node);
    const release = `weft volume release --node ${name} ${volume}`;
    const messages = {
      removed: `volume ${volume} is on node ${name}, which was removed. Rejoin it or restore the volume on another node, then run ${release}`,
      "not-ready": `volume ${volume} is on node ${name}, which is ${state} (${reason}). Bring the node back, or leave the data behind with ${release}`,
      inactive: `volume ${volume} is on node ${name}, which is set to ${node?.availability}. Run weft node activate ${name}, use weft volume move, or leave the data behind with ${release}`,
      excluded: `volume ${volume} is on node ${name}, which does not match the service's constraints. Fix them or the node's labels, or leave the data behind with ${release}`,
    };
    return { cause: [`node-${code}`, holder.id, volume], message: messages[code] };
  }
  return whyDirectoryUnavailable(slot, task);
}

/** Returns why a task can't run on the node that has its host directory. */
function whyDirectoryUnavailable(slot: ServiceSlot, task: TaskRecord): Obstacle | undefined {
  const { cluster } = slot;
  const service = serviceAsOf(slot, task);
  const [directory] = pinningDirectories(cluster.reader, service, task.slot);
  if (directory === undefined) return undefined;
  const { id, hostname } = cluster.node(directory.node.id) ?? directory.node;
  const missing = requiredLocations(cluster.reader, service, task.slot).find((one) => !isOn(one, id));
  const code = nodeProblem(slot, id) ?? (missing && "incomplete");
  if (code === undefined) return undefined;
  const { state, reason } = cluster.statusOf(id);
  const problems = {
    removed: "was removed. Restore the directory on another node",
    "not-ready": `is ${state} (${reason}). Bring the node back, or restore the directory on another node`,
    inactive: `is set to ${cluster.node(id)?.availability}. Run weft node activate ${hostname}, or copy the directory to another node`,
    excluded:
      "does not match the service's constraints. Fix the node's labels, or copy the directory to another node",
    incomplete: `does not have ${missing?.name}. Copy the directory to ${missing?.nodes[0]?.hostname}`,
  };
  const { Name, Constraints } = service.spec;
  const flags = [
    ...Constraints.filter((text) => /^\s*node\.(hostname|id)\s*==/i.test(text)).map(
      (text) => `--constraint-rm ${shellQuote(text)}`,
    ),
    `--constraint-add node.hostname==${(code === "incomplete" && missing?.nodes[0]?.hostname) || "NODE"}`,
  ];
  const message = `directory ${directory.source} is on node ${hostname}, which ${problems[code]} and run weft service update --abandon-data ${flags.join(" ")} ${Name}. If its files are disposable, set --failover auto (x-weft-failover in Compose) instead`;
  return { cause: [`node-${code}`, id, directory.source], message };
}

type NodeProblem = "removed" | "not-ready" | "inactive" | "excluded";

/** Returns why a node can't run the service's tasks, or undefined if it can. */
function nodeProblem({ cluster, service }: ServiceSlot, id: Id): NodeProblem | undefined {
  const node = cluster.node(id);
  if (node === undefined) return "removed";
  if (cluster.statusOf(id).state !== "ready") return "not-ready";
  if (node.availability !== "active") return "inactive";
  return matches(node, service.spec.Constraints) ? undefined : "excluded";
}

/** Returns the task's volumes that are bound to `node` and so must already exist there. */
export function requiredVolumes(
  slot: ServiceSlot,
  task: TaskRecord,
  node: Id,
): readonly string[] | undefined {
  const service = serviceAsOf(slot, task);
  if (localVolumes(service, task.slot).length === 0) return undefined;
  const { reader } = slot.cluster;
  const isBoundHere = (name: string) =>
    volumeBindingTable.find(reader, "volume", name).some((binding) => binding.node.id === node);
  return localVolumes(service, task.slot, slot.cluster.node(node))
    .map(({ name }) => name)
    .filter((name) => name !== projectOf(service.spec)?.Volume)
    .filter(isBoundHere);
}

/**
 * Returns a task's new volume-to-node bindings. They are saved before the task starts, in case the node
 * fails.
 */
export function newBindings(slot: ServiceSlot, task: TaskRecord): readonly VolumeBinding[] {
  const { cluster } = slot;
  const [node, service] = [cluster.node(task.node), slot.service.spec.Name];
  if (node === undefined || task.onlyNode !== undefined || isOneOff(slot.service)) return [];
  const { id, hostname } = node;
  const written = cluster.writtenMounts(task);
  return localVolumes(serviceAsOf(slot, task), task.slot, node)
    .filter(
      ({ name, isWritable }) =>
        isWritable && written.some(({ source, kind }) => source === name && kind === "local"),
    )
    .filter(({ name }) => !volumeBindingTable.has(cluster.reader, volumeBindingKey(service, task.slot, name)))
    .map(({ name }) => ({
      volume: name,
      service,
      slot: task.slot,
      node: { id, hostname },
      task: task.id,
      changed: cluster.now,
    }));
}

/** Returns the service with the task's own container spec, which may be an earlier version. */
function serviceAsOf({ cluster, service }: ServiceSlot, task: TaskRecord): ServiceRecord {
  const Name = service.oneOff?.service ?? service.spec.Name; // a one-off follows its service's bindings
  return { ...service, spec: { ...service.spec, Name, Container: cluster.templateOf(task).container } };
}
