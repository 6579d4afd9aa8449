// Orders task replacement: prepare the new task, stop the old one, then start the new one.
//
// A task that may write persistent data, or must not overlap with the old task, is assigned with `isHeld`
// set. Its node pulls the image, checks mounts and secrets, and reports `ready`. The old task is then
// stopped, and `isHeld` is cleared once it has exited. All replacements go through this module, which is what
// prevents two tasks from writing to the same data.

import { isJob } from "../../api/index.ts";
import { hostMayAnswer, isInDoubt, isResponsive, type NodeRecord, stopsTasks } from "../../cluster/index.ts";
import { WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { taskAddresses } from "../model/fixed-addresses.ts";
import {
  hasEnded,
  isServing,
  isStuck,
  isWriter,
  mayBeRunning,
  mayReturn,
  type ServiceRecord,
  slotKey,
  type TaskRecord,
  taskTable,
  writesLocalVolume,
  writesSharedStorage,
} from "../model/records.ts";
import { isStorage } from "../storage/mounts.ts";
import { isWanted, ServiceSlot, type Slot } from "./slot.ts";
import { hasItsData, recordRunning, recordWrites } from "./storage-placement.ts";
import type { TaskBoard } from "./task-board.ts";
import { isUnacked } from "./unresponsive-nodes.ts";
import { isUpdating } from "./update.ts";
import { rolloutConfig, whyStopFirst } from "./update-order.ts";

/** Whether an old task lets its replacement start. `blocked` may need operator intervention. */
type Verdict =
  { readonly kind: "clear" | "stopping" } | { readonly kind: "blocked"; readonly message: string };

/** How often a replica that waits for its turn looks at the others, whose changes don't wake it. */
const turnPollMs = 250;

/** Stops a replica's old tasks once the new task is prepared. When they exit, starts the new task. */
export function cutOver(board: TaskBoard, slot: ServiceSlot): void {
  const { service } = slot;
  const task = slot.wanted.at(-1);
  if (task === undefined || !isPrepared(slot, task)) return;
  const predecessors = predecessorsOf(slot, task);
  if (predecessors.some(({ status }) => status.keptFor !== undefined)) return;
  if (!task.spec.isHeld) {
    for (const old of predecessors.filter(isWanted)) slot.stop(old); // the order was changed to stop-first mid-update
    recordRunning(slot, task);
    return;
  }

  if (!hasItsData(slot, task)) {
    slot.stop(task);
    slot.add(task);
    return;
  }

  const leftovers = writersOfRemovedServices(board, task);
  if (leftovers.length > 0) slot.waitsFor += "removed-service\n";
  const verdicts = [...predecessors, ...leftovers].map((old) => evaluate(slot, old));
  const blocked = verdicts.find((verdict) => verdict.kind === "blocked");
  const isCertain = !predecessors.some(({ node }) => node && isInDoubt(slot.cluster.statusOf(node)));
  const blockedVersion = blocked !== undefined && isCertain ? service.version : undefined;
  slot.setStatus(task, { message: blocked?.message ?? "", blockedVersion });
  if (blocked !== undefined) return;

  if (predecessors.some(isServing) && !isItsTurn(board, slot)) {
    slot.requeueAt(board.now + turnPollMs);
    return;
  }
  for (const old of predecessors) slot.stop(old);
  if (verdicts.some(({ kind }) => kind === "stopping")) return;

  for (const other of slot.wanted.slice(0, -1)) if (other.spec.isHeld) slot.stop(other);
  recordWrites(slot, task);
  slot.setSpec(task, { isHeld: undefined });
}

/** Whether a replica may go down now. By default, the service's other replicas must be back up first. */
function isItsTurn(board: TaskBoard, { service, key }: ServiceSlot): boolean {
  const { Parallelism = 1 } = rolloutConfig(service);
  const isComingBack = (tasks: readonly TaskRecord[]) => {
    const task = tasks.findLast(isWanted);
    if (task === undefined || slotKey(task) === key || tasks.some(isServing)) return false;
    const isStalled = hasEnded(task) || isStuck(task) || task.status.blockedVersion !== undefined;
    return !isStalled && board.isReady(task.node);
  };
  return Parallelism === 0 || board.tasksBySlot(service.id).filter(isComingBack).length < Parallelism;
}

function isPrepared(slot: ServiceSlot, { node, spec, status }: TaskRecord): boolean {
  const { cluster, service } = slot;
  if (!["ready", "starting", "running"].includes(status.state) || !cluster.isReady(node)) return false;
  const isSuperseded = isUpdating(service) && spec.version !== service.taskVersion;
  return !isSuperseded && !awaitsOrphan(slot);
}

/** Whether the replica has an orphaned task whose node is back but hasn't reported on the task yet. */
export function awaitsOrphan({ cluster, tasks }: Slot): boolean {
  return tasks.some((task) => mayReturn(task) && cluster.isReady(task.node));
}

/** Whether a task must be confirmed stopped before it is replaced. */
export function isExclusive(slot: Slot, task: TaskRecord): boolean {
  if (isWriter(task)) return true;
  return slot instanceof ServiceSlot && (slot.service.spec.Failover === "manual" || isJob(slot.service.spec));
}

/** Returns the tasks of a slot that must stop before `task` starts. */
export function predecessorsOf(slot: ServiceSlot, task: TaskRecord): readonly TaskRecord[] {
  const { cluster, service } = slot;
  return slot.tasks.filter((old) => {
    if (old.id === task.id || !mayBeRunning(old)) return false;
    const isStopFirst = whyStopFirst(service, old, task) !== undefined;
    // start-first permits a brief overlap, but not with a task that cannot be stopped.
    if (isExclusive(slot, old) && (isStopFirst || hasEnded(old) || !cluster.isReady(old.node))) return true;
    if (hasEnded(old)) return false;
    if (taskAddresses(service.spec.Container).length > 0) return true;
    if (isWanted(old)) return isStopFirst;
    const isRunning = old.status.state === "running";
    return isUpdating(service) ? isStopFirst || !isRunning : isStopFirst && isRunning;
  });
}

/**
 * Finds tasks of removed services that may still be writing to this task's data, such as when a service is
 * deleted and recreated.
 */
function writersOfRemovedServices(board: TaskBoard, task: TaskRecord): readonly TaskRecord[] {
  const mounts = board.writtenMounts(task);
  if (mounts.length === 0) return [];
  const isSameReplica = (old: TaskRecord) =>
    old.node === task.node || (task.slot > 0 && old.slot === task.slot);
  const sharesData = (old: TaskRecord) =>
    board.writtenMounts(old).some(({ source }) => mounts.some((mount) => mount.source === source));
  return board
    .tasksOfRemovedServices()
    .filter((old) => mayBeRunning(old) && isSameReplica(old) && sharesData(old));
}

function evaluate(slot: ServiceSlot, old: TaskRecord): Verdict {
  const { cluster, service } = slot;
  const node = cluster.node(old.node);
  if (node === undefined) return { kind: "clear" }; // by removing the node, the operator vouches that it is off
  const status = cluster.statusOf(node.id);
  const { state, reason, code } = status;
  const isUnreachable = code === "host-unreachable";
  if (!isExclusive(slot, old))
    return { kind: state === "ready" && !isUnacked(old, cluster) ? "stopping" : "clear" };

  const blocked = (advice: string): Verdict => ({
    kind: "blocked",
    message: `task ${old.name} may still be running on node ${node.hostname}, which ${advice}`,
  });
  const { presumedEnd } = old.status;
  if (stopsTasks(status))
    return presumedEnd?.cause === "timeout"
      ? blocked("failed to stop it. Run weft doctor on that node")
      : { kind: "stopping" };

  // Once the slot has failed over, the old task no longer blocks restarts or updates.
  const hasTakenOver = ({ sequence, created, status }: TaskRecord) =>
    (old.service === service.id ? sequence > old.sequence : created > old.created) &&
    status.runningSince !== undefined;
  if (hasEnded(old) && slot.tasks.some(hasTakenOver)) return { kind: "clear" };

  const mayOverlap = !writesSharedStorage(old) && !isJob(service.spec);
  // Leaving data behind is no consent to a second database that still takes writes.
  const failover = service.spec.Failover ?? (hasOwnData(slot, old) ? "manual" : failoverOf(service, old));
  if (failover === "auto" && (isUnreachable || mayOverlap)) return { kind: "clear" };
  if (isResponsive(status)) return blocked(`is ${state} (${reason}). Run weft doctor on that node`);
  const remedy = hostMayAnswer(status) ? "Start or repair weft's daemon there" : "Bring the node back";
  return blocked(
    `is ${state} (${reason}). ${remedy}, or power it off and run weft node rm --force ${node.hostname}`,
  );
}

/** Whether a replica's task has been writing to storage on its node's own disk. */
function hasOwnData({ cluster }: ServiceSlot, task: TaskRecord): boolean {
  const hasDirectory = cluster
    .templateOf(task)
    .container.Command.Mounts.some(
      (mount, at) => task.status.storage?.[at] === "directory" && isStorage(mount, task.spec.failover),
    );
  return task.slot > 0 && (hasDirectory || writesLocalVolume(task));
}

/** Returns whether a task on an unreachable host is replaced automatically. */
export function failoverOf({ spec }: ServiceRecord, { status }: TaskRecord): "auto" | "manual" {
  return spec.Failover ?? (spec.Replicas === 1 && status.storage?.includes("network") ? "manual" : "auto");
}

/**
 * Throws NODE_IN_USE if a task on the node may be writing to storage. Removing the node would start a
 * replacement without stopping that task.
 */
export function assertNoWriters(
  reader: StoreReader,
  { id, hostname }: Pick<NodeRecord, "id" | "hostname">,
): void {
  const writer = taskTable
    .list(reader, `${id}/`)
    .find(
      (task) => task.slot > 0 && mayBeRunning(task) && (writesSharedStorage(task) || writesLocalVolume(task)),
    );
  if (writer !== undefined)
    throw new WeftError(
      "NODE_IN_USE",
      `task ${writer.name} may still be writing to its storage on node ${hostname}. Drain the node while its daemon is running, or power it off and use --force`,
    );
}
