import { type NodeRecord, nodeTable } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../store/index.ts";
import { hasEnded, type ServiceRecord, serviceTable, type TaskRecord } from "../records.ts";
import { fulfils, mayRunOn, takesTasks } from "./constraints.ts";
import { place } from "./placement.ts";
import { type OrchestratorFacts, ServiceTasks, slotKey } from "./service-tasks.ts";
import { endUnstopped, giveUpLost, moveWaiting, rejectUnstarted, settleOrphans } from "./silent-nodes.ts";
import { TaskBoard } from "./task-board.ts";
import { continueUpdate } from "./update.ts";

/** How many ended tasks of a slot are kept. */
const keptTasks = 4;
/** The limits of the growing pause before a task is replaced, in ms. */
const shortestDelay = 100;
const longestDelay = 300_000;
/** The pause before a task is replaced that its node has stopped by itself, in ms. */
const unaskedDelay = 1000;

/**
 * Adds, stops and places tasks, so that every service has the tasks that it should have. The decision needs only the records and
 * `facts`, so the manager can go on at any time after a crash.
 */
export function orchestrate(reader: StoreReader, facts: OrchestratorFacts): TaskBoard {
  const board = new TaskBoard(reader, facts.now);
  const nodes = nodeTable.list(reader);
  const services = serviceTable.list(reader);
  const known = new Map(nodes.map((node) => [node.id, node]));
  giveUpLost(board, known);
  for (const service of services) {
    const tasks = new ServiceTasks(board, service, facts);
    settleOrphans(tasks, known);
    moveWaiting(tasks, known, facts.leadsSince);
    moveFromDrained(tasks, known);
    replaceEnded(tasks);
    fillSlots(tasks, nodes);
    continueUpdate(tasks, facts.leadsSince);
    stopReplaced(tasks);
  }
  endRemoved(board, services);
  endUnstopped(board);
  place(board, nodes, services);
  rejectUnstarted(board, known, facts.leadsSince);
  forgetOld(board, nodes, services);
  return board;
}

/** Moves the tasks whose nodes should have none or no longer fit. The oldest of a slot serves while its successor is on its way. */
function moveFromDrained(tasks: ServiceTasks, known: ReadonlyMap<Id, NodeRecord>): void {
  const isMisplaced = (task: TaskRecord) => {
    const node = task.node && known.get(task.node);
    if (node === undefined || hasEnded(task) || mayRunOn(tasks.service, node)) return false;
    return !fulfils(node, task.constraints ?? []); // new constraints come by an update
  };
  for (const slot of tasks.slots().values()) {
    const [oldest, newest] = [slot.at(0), slot.at(-1)];
    if (oldest === undefined || newest === undefined) continue;
    const isUnplaced = newest.state === "pending" && newest.message !== "";
    const isSuccessorStuck = newest !== oldest && (isUnplaced || hasEnded(newest) || newest.failures > 0);
    for (const task of slot.filter(isMisplaced))
      if (task.onlyNode !== undefined) tasks.stop(task);
      else if (task === newest) tasks.replace(task, { startFirst: task === oldest });
      else if (task !== oldest || isSuccessorStuck) tasks.stop(task);
  }
}

/** Replaces tasks that have ended by themselves, ever more slowly if they fail again and again. */
function replaceEnded(tasks: ServiceTasks): void {
  const { Condition, Delay, MaxAttempts } = tasks.service.spec.Restart;
  for (const slot of tasks.slots().values()) {
    const task = slot.at(-1);
    if (task === undefined || !hasEnded(task)) continue;
    if (task.state === "shutdown") {
      tasks.stop(task);
      // Nobody has asked for this end. Without a pause, a node could keep all others busy with it.
      tasks.add(task, { notBefore: task.changed + unaskedDelay });
      continue;
    }
    const hasFailed = task.state !== "complete";
    if (Condition === "none" || (Condition === "on-failure" && !hasFailed)) continue;
    // A task that ran for long has not failed at its start, so the next attempt need not wait longer.
    const ranLong = task.changed - Math.max(task.created, task.notBefore) > longestDelay;
    const failures = hasFailed && !ranLong ? task.failures + 1 : 0;
    if (MaxAttempts > 0 && failures > MaxAttempts) continue;
    const delay = Math.min(
      Math.max(Delay * 1000, shortestDelay) * 2 ** Math.max(0, failures - 1),
      Math.max(Delay * 1000, longestDelay),
    );
    tasks.stop(task);
    tasks.add(task, { failures, notBefore: task.changed + delay });
  }
}

/** Adds the tasks that are missing, and stops those that are too many. */
function fillSlots(tasks: ServiceTasks, nodes: readonly NodeRecord[]): void {
  const { service, board } = tasks;
  const { Mode, Replicas } = service.spec;
  const slots = tasks.slots();
  const hasTask = ({ id }: NodeRecord) => slots.get(id)?.some(({ node }) => node !== undefined) === true;
  const needsTask = (node: NodeRecord) => {
    const { state } = board.statusOf(node.id);
    return hasTask(node)
      ? state !== "down" && mayRunOn(service, node)
      : state === "ready" && takesTasks(service, node);
  };
  const places =
    Mode === "global"
      ? nodes.filter(needsTask).map(({ id }) => ({ slot: 0, onlyNode: id }))
      : Array.from({ length: Replicas }, (_, i) => ({ slot: i + 1 }));
  for (const place of places) if (!slots.has(slotKey(place))) tasks.add(place);
  const keys = new Set(places.map(slotKey));
  for (const [key, slot] of slots) if (!keys.has(key)) for (const task of slot) tasks.stop(task);
}

/** Stops the tasks whose successors run. */
function stopReplaced(tasks: ServiceTasks): void {
  for (const slot of tasks.slots().values()) {
    const newest = slot.at(-1);
    if (newest?.state === "running") for (const task of slot.slice(0, -1)) tasks.stop(task);
  }
}

/** Stops the tasks of services that were removed. */
function endRemoved(board: TaskBoard, services: readonly ServiceRecord[]): void {
  const known = new Set(services.map(({ id }) => id));
  for (const task of board.all)
    if (!known.has(task.service)) {
      if (hasEnded(task) || task.node === undefined) board.remove(task);
      else board.change(task, { desiredState: "shutdown" });
    }
}

/** Forgets ended tasks, except for the last tasks of each slot that still exists. */
function forgetOld(board: TaskBoard, nodes: readonly NodeRecord[], services: readonly ServiceRecord[]): void {
  const replicas = new Map(services.map(({ id, spec }) => [id, spec.Replicas]));
  const hasSlot = ({ service, slot, onlyNode }: TaskRecord) =>
    onlyNode === undefined ? slot <= (replicas.get(service) ?? 0) : nodes.some(({ id }) => id === onlyNode);
  const kept = new Map<string, number>();
  for (const task of board.all.toSorted((a, b) => b.created - a.created)) {
    if (task.desiredState === "running") continue;
    if (task.node === undefined && !hasEnded(task)) board.remove(task); // it never ran
    if (!hasEnded(task)) continue;
    const key = `${task.service} ${slotKey(task)}`;
    const count = (kept.get(key) ?? 0) + 1;
    kept.set(key, count);
    if (count > keptTasks || !hasSlot(task)) board.remove(task);
  }
}
