// Volume listings that span the cluster. See storage/record.ts for how volumes are tied to nodes.

import type { ClusterVolume, Filters, NodeVolumes } from "../api/index.ts";
import { type ClusterNode, nodeTable } from "../cluster/index.ts";
import { volumeFilter } from "../containers/volumes/index.ts";
import { type Executors, type StoredVolume, volumesOfTasks } from "./agent/executor.ts";
import { kindOfVolume } from "./agent/task-storage.ts";
import { boundVolumes } from "./manager/routes.ts";
import { type NodeVolume, volumesRpc } from "./model/protocol.ts";
import { isPath } from "./storage/mounts.ts";
import { isBound, readStorage } from "./storage/record.ts";
import { isReleased } from "./storage/survey.ts";

/**
 * Lists the volumes whose data services would no longer see if another executor took over this node's images.
 * Throws manager errors.
 */
export async function volumesLeftBehind(
  node: ClusterNode,
  { runtime, engine }: Executors,
): Promise<readonly string[]> {
  const needed = [...new Set([...volumesOfTasks(node.records), ...(await boundVolumes(node)).keys()])].sort();
  // An engine that doesn't respond may hold any of them.
  const existing = await (engine.isAdded ? engine.volumes().catch(() => undefined) : runtime.volumes());
  const hasData = (volume: StoredVolume) =>
    kindOfVolume(volume) === "local" && volume.Options.device === undefined;
  return needed.filter((name) => existing?.some((volume) => volume.Name === name && hasData(volume)) ?? true);
}

/** Lists each node's volumes and reports missing ones. Throws NOT_A_MANAGER or INVALID_OPTION. */
export async function listVolumes(
  { manager, nodeRpc }: ClusterNode,
  filters: Filters,
): Promise<readonly NodeVolumes[]> {
  const passes = volumeFilter(filters);
  const responses = await nodeRpc.collect(volumesRpc, {}, { nodes: "all", idleMs: 15_000 });
  const storage = readStorage(manager.store);
  const bindings = storage.all.filter((record) => isBound(record) && !isPath(record.source));
  const removed = new Map(
    bindings
      .filter(({ node }) => !nodeTable.has(manager.store, node.id))
      .map(({ node }) => [node.id, node.hostname]),
  );
  const removedNodes = Array.from(removed, ([node, hostname]) => ({
    node,
    hostname,
    items: [],
    failure: undefined,
  }));
  return [...responses, ...removedNodes].map(({ node, hostname, items, failure }) => {
    const bound = bindings.filter((binding) => binding.node.id === node);
    const absence = failure === undefined && !removed.has(node) ? "missing" : "unknown";
    const projects = bound.filter(({ directory }) => directory !== undefined).map(({ source }) => source);
    const row = (Name: string, found?: NodeVolume): ClusterVolume => ({
      Name,
      Labels: found?.Labels ?? {},
      Engine: found?.Engine ?? "",
      Status: found ? "present" : projects.includes(Name) ? "directory" : absence,
      UsedBy: found?.UsedBy ?? [],
      BoundTo: [
        ...new Set(
          bound
            .flatMap(({ source, users }) => (source === Name ? users : []))
            .flatMap(({ service, slot }) => (slot === 0 ? [] : `${service}.${slot}`)),
        ),
      ],
      ...(found &&
        isReleased(storage, { Source: Name, node, Created: found.Created }) && { IsReleased: true }),
    });
    const absent = new Set(
      bound.map(({ source }) => source).filter((name) => !items.some(({ Name }) => Name === name)),
    );
    const Items = [...items.map((item) => row(item.Name, item)), ...Array.from(absent, (name) => row(name))]
      .filter((volume) => passes({ ...volume, UsedBy: [...volume.UsedBy, ...volume.BoundTo] }))
      .sort((a, b) => a.Name.localeCompare(b.Name));
    return { Node: hostname, Items, Failure: failure };
  });
}
