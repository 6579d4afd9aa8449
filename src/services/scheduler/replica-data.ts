// A replica starts only with the data that it had. Requests are checked against the same rules first
// (manager/data-checks.ts), so a task usually waits here only after the cluster was restored from a backup.

import { resolve } from "node:path";
import { isGlobal } from "../../api/index.ts";
import { nodeTable, statusOf } from "../../cluster/index.ts";
import { programOf } from "../../containers/index.ts";
import { compact, deepEqual, stackLabel } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { matches, mayRunOn } from "../model/constraints.ts";
import { fillTask } from "../model/placeholders.ts";
import type { ServiceRecord, TaskRecord } from "../model/records.ts";
import {
  awaitsRecovery,
  dataKey,
  dataTable,
  isPerTask,
  localVolumes,
  mayPersistWrites,
  mountsData,
  pinsReplica,
  type ReplicaData,
  statefulSlots,
  volumeBindingKey,
  volumeBindingTable,
} from "../model/storage.ts";
import type { Obstacle, ServiceSlot } from "./slot.ts";

/** Returns the records of where a prepared task will write, except those that are up to date. */
export function newData({ cluster, service }: ServiceSlot, task: TaskRecord): readonly ReplicaData[] {
  const [node, template] = [cluster.node(task.node), cluster.templateOf(task)];
  if (node === undefined || service.oneOff !== undefined) return [];
  const { Command } = fillTask(task, template, node).container;
  const isKept = (at: number) => {
    const mount = template.container.Command.Mounts[at];
    return (
      (task.status.storage?.[at] ?? "disposable") !== "disposable" && mount !== undefined && !isPerTask(mount)
    );
  };
  const hasBeenAlone = (data: ReplicaData) => {
    if (!data.source.startsWith("/") || task.slot === 0) return false;
    const known = dataTable.get(cluster.reader, dataKey(data));
    return service.spec.Replicas === 1 || (known?.source === data.source && known.wasAlone === true);
  };
  return Command.Mounts.map(({ Type, Source, Target, Project }, at) => ({
    service: service.spec.Name,
    slot: task.slot,
    target: resolve("/", Target),
    source: Source,
    node: { id: node.id, hostname: node.hostname },
    ...(Type === "bind" && task.status.storage?.[at] === "network" && { isShared: true as const }),
    repository: programOf(Command).repository,
    changed: cluster.now,
    ...compact({ project: Project?.Volume, stack: service.spec.Labels[stackLabel] }),
  }))
    .filter((_, at) => isKept(at))
    .map((data) => (hasBeenAlone(data) ? { ...data, wasAlone: true as const } : data))
    .filter((data) => {
      // A paused update restarts tasks with their previous mounts, which the user may have given up.
      if (!mountsData(service, data)) return false;
      const known = dataTable.get(cluster.reader, dataKey(data));
      if (known === undefined) return true;
      return task.slot > 0 && !deepEqual(known, { ...data, changed: known.changed });
    });
}

/**
 * Returns the records that would pin a running task again. `--abandon-data` forgets a directory before the replica
 * has left it, and the update may then fail and be undone.
 */
export function forgottenPins(slot: ServiceSlot, task: TaskRecord): readonly ReplicaData[] {
  const { cluster, service } = slot;
  const node = cluster.node(task.node);
  if (!task.status.storage?.includes("directory") || !node || !matches(node, service.spec.Constraints))
    return [];
  return newData(slot, task).filter(
    (data) => pinsReplica(service, data) && !dataTable.has(cluster.reader, dataKey(data)),
  );
}

/** Describes a replica's data, such as `volume data on node1 (mounted at /data)`. */
export function describeData({ source, node, target, previousName }: ReplicaData): string {
  const user = previousName === undefined ? "" : ` by ${previousName}`;
  return `${source.startsWith("/") ? "directory" : "volume"} ${source} on ${node.hostname} (mounted at ${target}${user})`;
}

/** Returns an explanation if a node has reported that a slot's restored binding is out of date. */
export function whyStale(reader: StoreReader, service: ServiceRecord, slot: number): Obstacle | undefined {
  const stale = localVolumes(service, slot)
    .flatMap(({ name }) => volumeBindingTable.find(reader, "volume", name))
    .find(({ supersededBy }) => supersededBy !== undefined);
  if (stale === undefined) return undefined;
  const [volume, bound, other] = [stale.volume, stale.node.hostname, stale.supersededBy?.hostname];
  const message = `the restored backup has volume ${volume} on ${bound}, but ${other} reports a newer copy. If the volume moved there, run weft volume release --node ${bound} --to ${other} ${volume}. Otherwise, run weft volume release --node ${other} --to ${bound} ${volume}`;
  return { cause: ["stale-binding", volume], message };
}

/** Returns where a slot last wrote to host directories. It prefers their node even if they don't pin it. */
export function directoriesOf(
  { cluster, service }: ServiceSlot,
  { slot }: TaskRecord,
): readonly ReplicaData[] {
  if (slot === 0 || !service.spec.Container.Command.Mounts.some(mayPersistWrites)) return [];
  return dataTable
    .list(cluster.reader, volumeBindingKey(service.oneOff?.service ?? service.spec.Name, slot))
    .filter(({ source }) => source.startsWith("/"));
}

/** Returns why a slot of a replicated service must not start yet, or undefined if it would get its data. */
export function whyWithoutData(
  reader: StoreReader,
  service: ServiceRecord,
  slot: number,
): Obstacle | undefined {
  const own = dataTable.list(reader, volumeBindingKey(service.spec.Name, slot));
  const leftOut = own.find((data) => !mountsData(service, data));
  if (leftOut !== undefined) {
    const message = `its latest data is in ${describeData(leftOut)}, which the service no longer mounts. Deploy the current configuration, or start without that data with weft service restart --abandon-data ${service.spec.Name}`;
    return { cause: ["unmounted-data", leftOut.source, leftOut.node.id], message };
  }

  const volumes = localVolumes(service, slot);
  if (volumes.length === 0 && !service.spec.Container.Command.Mounts.some(mayPersistWrites)) return undefined;
  // A restore usually follows the loss of nodes, so only wait for those if the backup can't locate the data.
  const isLocated = volumes.every(({ name }) => volumeBindingTable.find(reader, "volume", name).length > 0);
  const awaited = nodeTable
    .list(reader)
    .filter(({ id }) => awaitsRecovery(reader, id))
    .find((node) => statusOf(reader, node.id).state !== "down" || (!isLocated && mayRunOn(service, node)));
  if (awaited === undefined) return whyStale(reader, service, slot);
  const message = `node ${awaited.hostname} has not reported its volumes since the cluster was restored. Bring the node back, or run weft node rm --force ${awaited.hostname}`;
  return { cause: ["unreported-volumes", awaited.id], message };
}

/** Returns the first reason that {@link whyWithoutData} gives for any of a service's replicas. */
export function missingData(reader: StoreReader, service: ServiceRecord): string | undefined {
  if (isGlobal(service.spec) || service.spec.Replicas === 0) return undefined;
  const slots = [...new Set([1, ...statefulSlots(service)])];
  return slots.map((slot) => whyWithoutData(reader, service, slot)).find(Boolean)?.message;
}
