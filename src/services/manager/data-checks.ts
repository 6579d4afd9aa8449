// Refuses a request that would start a replica without the data that it had. A replica is a service name and a
// slot, so it outlives the service. It also follows a service that is renamed within its stack.

import { isGlobal, type Mount } from "../../api/index.ts";
import { type NodeRecord, nodeTable, statusOf } from "../../cluster/index.ts";
import { programOf } from "../../containers/index.ts";
import { deepEqual, stackLabel, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { acceptsTasks, matches } from "../model/constraints.ts";
import { serviceTable } from "../model/records.ts";
import {
  claimants,
  dataKey,
  dataTable,
  localVolumes,
  mountsData,
  pinsReplica,
  putBinding,
  type ReplicaData,
  statefulSlots,
  volumeBindingKey,
  volumeBindingTable,
} from "../model/storage.ts";
import { copiesOf, hasResponded, mayHaveData } from "../model/survey.ts";
import { describeData, whyStale } from "../scheduler/replica-data.ts";
import { locateVolumes } from "../scheduler/volume-placement.ts";
import type { StorageChange } from "./storage-change.ts";

/**
 * Describes the data that a service's replicas would start without, and forgets that they had it. The caller must
 * abort the transaction unless the user agrees. Throws VOLUME_CONFLICT if a restored binding is out of date.
 */
export function dataLeftBehind(transaction: Transaction, change: StorageChange): readonly string[] {
  const { service, abandonsData } = change;
  const { Name, Replicas, Configs } = service.spec;
  for (const slot of statefulSlots(service)) {
    const stale = whyStale(transaction, service, slot)?.message;
    if (stale !== undefined) throw new WeftError("VOLUME_CONFLICT", stale);
  }
  if (Replicas === 0 && !abandonsData) return [];

  const lost = dataTable
    .list(transaction, `${Name}/`)
    .filter(({ slot }) => slot <= Replicas || abandonsData)
    .filter((data) => !mountsData(service, data) || isOutOfReach(transaction, change, data));
  // An abandoned volume stays bound, which keeps it from being pruned.
  for (const data of lost) dataTable.delete(transaction, dataKey(data));
  // A directory's files move with a relative mount that becomes read-only, and predecessors.ts checks the others.
  const substitutes = [...Configs, ...(change.substitutes ?? []).filter(({ Service }) => Service === Name)];
  const isReplaced = ({ source, target, node }: ReplicaData) =>
    source.startsWith("/") &&
    hasResponded(change, node.id) &&
    substitutes.some(({ Target }) => Target === target);
  const withFiles = lost.filter(
    (data) => mayHaveData(change, data.node.id, data.source) && !isReplaced(data),
  );
  return [...withFiles.map(describeData), ...leftOnOtherNodes(transaction, change)];
}

/** Gives a stack's new service the data of its previous name, if it has been renamed. */
export function inheritData(transaction: Transaction, change: StorageChange): void {
  const { service, file, now } = change;
  if (file === undefined) return;
  const { Name, Labels } = service.spec;
  const orphaned = dataTable
    .list(transaction)
    .filter((data) => data.stack === Labels[stackLabel] && file.every((spec) => spec.Name !== data.service));
  const previousNames = new Set(
    orphaned.filter((data) => isRenamed(change, data)).map((data) => data.service),
  );

  const newestFirst = orphaned
    .filter((one) => previousNames.has(one.service))
    .sort((a, b) => b.changed - a.changed);
  for (const data of newestFirst) {
    const inherited = { ...data, service: Name, previousName: data.service, changed: now };
    const known = dataTable.get(transaction, dataKey(inherited));
    if (known !== undefined && known.changed > data.changed) continue;
    const binding = volumeBindingTable.get(
      transaction,
      volumeBindingKey(data.service, data.slot, data.source),
    );
    if (binding !== undefined && mountsData(service, data))
      putBinding(transaction, { ...binding, service: Name, task: undefined, changed: now });
    if (known !== undefined && !mountsData(service, known)) continue; // it must not hide that loss
    const isRemoved = serviceTable.find(transaction, "name", data.service.toLowerCase()).length === 0;
    if (isRemoved) dataTable.delete(transaction, dataKey(data));
    dataTable.put(transaction, dataKey(inherited), inherited);
  }
}

/**
 * Whether a new service is the one that wrote `data` and has left the file. It is if it mounts the data. Unless
 * another service does, it also is if it runs the same program, or has the same image and a similar mount.
 */
function isRenamed({ service, file = [], obsolete = [] }: StorageChange, data: ReplicaData): boolean {
  if (mountsData(service, data)) return true;
  if (file.some((spec) => mountsData({ ...service, spec }, data))) return false;
  const { Command } = service.spec.Container;
  const old = obsolete.find(({ spec }) => spec.Name === data.service);
  if (old !== undefined && deepEqual(programOf(old.spec.Container.Command), programOf(Command))) return true;
  const isSimilar = ({ Source, Target }: Mount) => Source === data.source || Target === data.target;
  return programOf(Command).repository === data.repository && Command.Mounts.some(isSimilar);
}

/** Whether a replica can't return to its host directory. Unless it is pinned, files on another node will do. */
function isOutOfReach(reader: StoreReader, change: StorageChange, data: ReplicaData): boolean {
  const { service, previous, abandonsData } = change;
  const { source, node } = data;
  if (!source.startsWith("/") || isGlobal(service.spec)) return false;
  const isPinned = pinsReplica(service, data);
  const withData = isPinned ? [] : copiesOf(change, source).filter(({ Content }) => Content === "data");
  const holders = [node.id, ...withData.map((copy) => copy.node)].flatMap(
    (id) => nodeTable.get(reader, id) ?? [],
  );
  // A node that is merely unavailable is no reason to refuse a command, but its data can be abandoned.
  // A pinned replica only leaves when its constraints say so, because the flag may be meant for another service.
  if (abandonsData && !isPinned)
    return !holders.some((one) => acceptsTasks(service, one) && statusOf(reader, one.id).state === "ready");
  const { Constraints } = service.spec;
  const staysPlaced = previous?.spec.Replicas !== 0 && deepEqual(Constraints, previous?.spec.Constraints);
  return (abandonsData || !staysPlaced) && !holders.some((one) => matches(one, Constraints));
}

/** Describes the current copies of a service's volumes that its constraints exclude, and nothing else uses. */
function leftOnOtherNodes(reader: StoreReader, { service, file = [] }: StorageChange): readonly string[] {
  const users = [...serviceTable.list(reader), ...file.map((spec) => ({ ...service, spec }))];
  const isUsed = (volume: string, slot: number, node: NodeRecord) =>
    users.some(
      (user) =>
        matches(node, user.spec.Constraints) && localVolumes(user, slot).some(({ name }) => name === volume),
    );
  return statefulSlots(service).flatMap((slot) => {
    const locations = locateVolumes(reader, service, slot);
    return localVolumes(service, slot).flatMap(({ name, isWritable }) => {
      const { evidence = "none" } = locations.find((one) => one.name === name) ?? {};
      if (!isWritable || ["bound", "shared", "network"].includes(evidence)) return [];
      const bound = volumeBindingTable
        .find(reader, "volume", name)
        .flatMap(({ node }) => nodeTable.get(reader, node.id) ?? []);
      // Among copies that weft has never used, the constraints are the user's choice.
      const unbound = evidence === "data" ? [] : claimants(reader, name, "data");
      return [...bound, ...unbound]
        .filter((node) => !isUsed(name, slot, node))
        .map(({ hostname }) => `volume ${name} on ${hostname}`);
    });
  });
}
