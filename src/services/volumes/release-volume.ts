// `weft volume release` is how the operator leaves a copy of a volume behind, or chooses another.

import type { VolumeRelease, VolumeReleaseRequest } from "../../api/index.ts";
import {
  type ClusterNode,
  findNode,
  hostMayAnswer,
  nodeTable,
  statusOf,
  uniqueNameOf,
} from "../../cluster/index.ts";
import { checkVolume } from "../../containers/volumes/index.ts";
import { type Id, unlessError, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { Services } from "../manager/services.ts";
import { mayRunOn } from "../model/constraints.ts";
import { mayBeRunning, serviceNameOf, type TaskRecord, taskKey, taskTable } from "../model/records.ts";
import { assertNotMoving } from "../model/volume-move.ts";
import { whySilent } from "../storage/locate.ts";
import {
  type Holder,
  isCurrent,
  isPerNode,
  readStorage,
  type StorageMap,
  writeStorage,
} from "../storage/record.ts";
import { askNodes, copiesOf, type FoundCopy, isReleased, isSilent, type Survey } from "../storage/survey.ts";
import { engineOf, type Replica, replicasUsing } from "./plan-move.ts";
import { announceMove } from "./protocol.ts";

/**
 * Releases a node's copy of a volume. The tasks that use the volume then move to another node that has a copy, or
 * start with an empty volume. Throws INVALID_NAME, VOLUME_NOT_FOUND, VOLUME_IN_USE, or VOLUME_CONFLICT if the
 * source or target node is ambiguous.
 */
export async function releaseVolume(
  node: ClusterNode,
  name: string,
  request: VolumeReleaseRequest,
): Promise<VolumeRelease> {
  checkVolume({ Name: name, Options: {} });
  const { store, clock } = node.manager;
  const survey = { responses: await askNodes(node, { sources: [name], images: [] }) };
  const { index } = Services.of(node.manager);
  const release = (transaction: Transaction) => {
    assertNotMoving(transaction, name);
    const storage = readStorage(transaction);
    const holder = findHolder(transaction, storage, name, request.node);
    const { directory } = storage.get(name, holder.id) ?? {};
    const replicas = replicasUsing(transaction, holder.id, [name]).filter(({ slot }) => slot > 0);
    for (const { service, slot } of replicas)
      for (const task of index.tasksOf(service.id).filter((one) => one.slot === slot)) {
        if (task.node === holder.id) assertStopped(transaction, task, name, request.force === true);
        const changed = afterRelease(task, holder.id);
        if (changed !== undefined) taskTable.put(transaction, taskKey(task), changed);
      }

    const found = copiesOf(survey, name, replicas[0]?.service);
    const others = found.filter((copy) => copy.node !== holder.id);
    let target: FoundCopy | undefined;
    if (request.to !== undefined) target = namedCopy(transaction, name, holder, others, request.to);
    else if (directory === undefined)
      target = onlyOtherCopy(transaction, storage, survey, name, others, replicas);
    const [now, created] = [clock.now(), found.find((copy) => copy.node === holder.id)?.Created];
    for (const path of storage.all.filter((one) => one.volume === name && one.node.id === holder.id))
      storage.release(path.source, holder, now);
    if (target === undefined) storage.release(name, holder, now, created);
    else storage.transfer(name, holder, { id: target.node, hostname: target.hostname }, now, created);
    // With --to, the operator has chosen among all copies that no replica is using.
    for (const { node: id, hostname, Created } of request.to === undefined ? [] : others)
      if (storage.get(name, id)?.state !== "current") storage.release(name, { id, hostname }, now, Created);
    writeStorage(transaction, storage.writes);
    const released = found.filter((copy) => isReleased(storage, copy));
    return { holder, target, directory, released, engine: engineOf(replicas) };
  };

  const { holder, target, directory, released, engine } = await store.transact(release, {
    afterWatchers: true,
  });
  if (target !== undefined) await announceMove(node.nodeRpc, { name, engine }, holder.id, target.node);
  return {
    Node: holder.hostname,
    Copies: target === undefined ? [] : [target.hostname],
    ReleasedCopies: released.map(({ hostname }) => hostname),
    ...(directory && { Directory: directory }),
  };
}

/** Returns the copy that tasks will use, or undefined if they start empty. Guessing could lose data, so it asks. */
function onlyOtherCopy(
  reader: StoreReader,
  storage: StorageMap,
  survey: Pick<Survey, "responses">,
  name: string,
  others: readonly FoundCopy[],
  replicas: readonly Replica[],
): FoundCopy | undefined {
  const isEligible = (id: Id) => {
    const node = nodeTable.get(reader, id);
    return node !== undefined && replicas.every(({ service }) => mayRunOn(service, node));
  };
  const conflict = (message: string) => new WeftError("VOLUME_CONFLICT", message);
  const hostnames = (copies: readonly Pick<Holder, "hostname">[]) =>
    copies
      .map(({ hostname }) => hostname)
      .sort()
      .join(", ");
  const usable = others.filter((copy) => !isReleased(storage, copy));
  const withData = usable.filter(({ IsEmpty }) => !IsEmpty);
  const choices = withData.length > 1 ? withData.filter(({ node }) => isEligible(node)) : withData;
  if (withData.length > 1 && choices.length !== 1)
    throw conflict(
      `volume ${name} is on ${hostnames(withData)}, and the copies may differ. Choose one with --to NODE`,
    );
  if (choices[0] !== undefined) return choices[0];

  const unchecked = storage
    .copiesOf(name)
    .filter(({ state, node }) => state === "released" && isSilent(survey, node.id));
  const earlier = [...others.filter((copy) => !usable.includes(copy)), ...unchecked.map(({ node }) => node)];
  if (earlier.length > 0)
    throw conflict(
      `volume ${name} has an earlier copy on ${hostnames(earlier)}. Choose the copy to use with --to NODE. To start empty, first run weft volume create ${name} on a node that has no copy`,
    );
  const silent = nodeTable
    .list(reader)
    .find(({ id }) => isSilent(survey, id) && isEligible(id) && storage.get(name, id) === undefined);
  if (silent !== undefined && replicas.length > 0) throw conflict(whySilent(uniqueNameOf(silent), name));
  return undefined;
}

function namedCopy(
  reader: StoreReader,
  name: string,
  holder: Holder,
  others: readonly FoundCopy[],
  to: string,
): FoundCopy {
  const nodes = others.flatMap(({ node }) => nodeTable.get(reader, node) ?? []);
  const target = nodeNamed(nodes, to);
  const copy = others.find(({ node }) => node === target?.id);
  if (copy !== undefined) return copy;
  throw new WeftError(
    "VOLUME_NOT_FOUND",
    nodeNamed(nodeTable.list(reader), to)?.id === holder.id
      ? `volume ${name} is already bound to ${to}`
      : `node ${to} does not report a volume ${name}. Check weft volume ls --all-nodes, or run weft volume create ${name} there to start empty`,
  );
}

/** Returns a task as it must be once the copy on `holder` is released, or undefined if it stays as it is. */
function afterRelease(task: TaskRecord, holder: Id): TaskRecord | undefined {
  const { spec, status } = task;
  if (task.node === undefined) return { ...task, spec: { ...spec, notBefore: 0 } };
  if (task.node !== holder) return undefined;
  const stopped = { ...task, spec: { ...spec, desiredState: "shutdown" as const } };
  if (!mayBeRunning(task)) return spec.isHeld && stopped;
  const message = "its host was confirmed to be off";
  return { ...stopped, status: { ...status, state: "orphaned", message, presumedEnd: undefined } };
}

/**
 * Throws VOLUME_IN_USE for a task that may still be running, since its replacement would not see what it writes. Only
 * the operator can know that an unreachable host is off. Removing the node says the same.
 */
function assertStopped(reader: StoreReader, task: TaskRecord, volume: string, isOff: boolean): void {
  const node = task.node && nodeTable.get(reader, task.node);
  if (node === undefined || !mayBeRunning(task)) return;
  const status = statusOf(reader, node.id);
  const inUse = (message: string) => new WeftError("VOLUME_IN_USE", message);
  if (status.state === "ready")
    throw inUse(
      `volume ${volume} is in use by task ${task.name}. Run weft service scale ${serviceNameOf(task)}=0 first`,
    );
  const danger = `task ${task.name} may still be writing to volume ${volume} on ${node.hostname}, which is ${status.state} (${status.reason})`;
  if (hostMayAnswer(status))
    throw inUse(`${danger}. Start or repair weft's daemon there, or power the host off`);
  if (!isOff) throw inUse(`${danger}. Make sure that the host is powered off, and then use --force`);
}

/** Like {@link findNode}, but returns undefined if none of the nodes matches. */
function nodeNamed<Node extends Holder>(nodes: readonly Node[], reference: string): Node | undefined {
  return unlessError("NODE_NOT_FOUND", () => findNode(nodes, reference));
}

/** Returns the node whose copy tasks use, or are about to. */
function findHolder(
  reader: StoreReader,
  storage: StorageMap,
  volume: string,
  wanted: string | undefined,
): Holder {
  const copies = storage
    .copiesOf(volume)
    .filter((copy) => copy.state !== "released" && !isPerNode(copy))
    .map((copy) => ({ copy, node: nodeTable.get(reader, copy.node.id) ?? copy.node }))
    .filter(({ node }) => wanted === undefined || nodeNamed([node], wanted) !== undefined);
  const current = copies.filter(({ copy }) => isCurrent(copy));
  const holders = (current.length > 0 ? current : copies).map(({ node }) => node);
  const names = new Set(holders.map(({ hostname }) => hostname));
  if (holders[0] === undefined)
    throw new WeftError(
      "VOLUME_NOT_FOUND",
      `volume ${volume} is not bound to ${wanted ?? "any node"}. See weft volume ls --all-nodes`,
    );
  if (names.size > 1)
    throw new WeftError(
      "VOLUME_CONFLICT",
      `volume ${volume} is bound to ${[...names].sort().join(", ")}. Choose one with --node`,
    );
  return holders[0];
}
