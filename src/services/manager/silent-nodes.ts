// The steps of orchestrate() for the tasks of nodes that are not ready.
import type { NodeRecord } from "../../cluster/index.ts";
import { wholeCheck } from "../../containers/index.ts";
import type { Id } from "../../core/index.ts";
import { hasEnded, type TaskRecord } from "../records.ts";
import { mayRunOn } from "./constraints.ts";
import { type ServiceTasks, slotKey } from "./service-tasks.ts";
import type { TaskBoard } from "./task-board.ts";

/** How long a ready node may take to say that it has got a task, in ms. */
const assignedMs = 30_000;
/** How long a ready node may take to start a task, besides its health check, in ms. A large image takes minutes. */
const startingMs = 1_800_000;
/** How long an image's own health check may take, in ms. Only the node knows the check, and it keeps the check's limit itself. */
const imageCheckMs = 86_400_000;
/** How much longer than its grace period a task may take to stop, in ms. Before the signal, its clients have to leave. */
const stoppingMs = 30_000;

/** Marks the tasks of nodes that are down or removed. The next steps replace them. A task that was running may still return. */
export function giveUpLost(board: TaskBoard, nodes: ReadonlyMap<Id, NodeRecord>): void {
  for (const task of board.all) {
    if (task.node === undefined || hasEnded(task)) continue;
    const node = nodes.get(task.node);
    const { state, reason, isDoubtful } = board.statusOf(task.node);
    if (node !== undefined && state !== "down") continue;
    board.change(task, {
      state: "orphaned",
      message: node === undefined ? "its node was removed" : `node ${node.hostname} is down: ${reason}`,
      desiredState: task.state === "running" ? task.desiredState : "shutdown",
      isDoubtful,
    });
  }
}

/** Gives an orphaned task its slot back if its node returns with it before a successor runs. Gives the task up otherwise. */
export function settleOrphans(tasks: ServiceTasks, nodes: ReadonlyMap<Id, NodeRecord>): void {
  const { board, service } = tasks;
  for (const orphan of tasks.orphans()) {
    const node = orphan.node && nodes.get(orphan.node);
    const successors = tasks.slots().get(slotKey(orphan)) ?? [];
    const isOutdated = orphan.version !== service.taskVersion && service.update?.state !== "paused";
    const isReplaced = orphan.isDoubtful !== true && successors.some(({ state }) => state === "running");
    const hasPlace = node !== undefined && mayRunOn(service, node) && orphan.slot <= service.spec.Replicas;
    if (!hasPlace || isOutdated || isReplaced) tasks.stop(orphan);
    else if (orphan.stillRuns && board.statusOf(node.id).state !== "down") {
      board.change(orphan, { state: "running", message: "", stillRuns: undefined, isDoubtful: undefined });
      for (const successor of successors) tasks.stop(successor);
    }
  }
}

/** Gives a task to another node if its node does not start it. A task of mode `global` has no other node. */
export function moveWaiting(
  tasks: ServiceTasks,
  nodes: ReadonlyMap<Id, NodeRecord>,
  leadsSince: number,
): void {
  const { board } = tasks;
  for (const slot of tasks.slots().values()) {
    const task = slot.at(-1);
    const node = task?.node && nodes.get(task.node);
    if (task === undefined || node === undefined || task.onlyNode !== undefined) continue;
    const why = whyStuck(board, task, node, leadsSince);
    if (why === undefined) continue;
    board.change(task, { desiredState: "shutdown", message: `node ${node.hostname} ${why}` });
    tasks.add(task, { failures: task.failures, after: task.id });
  }
}

function whyStuck(
  board: TaskBoard,
  task: TaskRecord,
  node: NodeRecord,
  leadsSince: number,
): string | undefined {
  if (task.state !== "assigned" && task.state !== "preparing") return undefined;
  const { state, reason } = board.statusOf(node.id);
  if (state !== "ready") return `is ${state}: ${reason}`;
  if (task.state !== "assigned") return undefined;
  const due = Math.max(task.changed, leadsSince) + assignedMs;
  board.lookAgainAt(due);
  return board.now >= due ? `has not taken the task within ${assignedMs / 1000} s` : undefined;
}

/** Ends the tasks that never come to run. Otherwise a worker, or a download that hangs, would hold an update up without a word. */
export function rejectUnstarted(
  board: TaskBoard,
  nodes: ReadonlyMap<Id, NodeRecord>,
  leadsSince: number,
): void {
  for (const task of board.all) {
    const node = task.node && nodes.get(task.node);
    if (node === undefined || task.desiredState !== "running" || task.state === "running" || hasEnded(task))
      continue;
    const startAsked = board.statusOf(node.id).state === "ready" ? (task.startAsked ?? board.now) : undefined;
    const startWithinMs = startingMs + healthCheckMs(task);
    const due = Math.max(startAsked ?? Number.POSITIVE_INFINITY, leadsSince) + startWithinMs;
    board.lookAgainAt(due);
    const message = `node ${node.hostname} has not started it within ${Math.round(startWithinMs / 60_000)} minutes`;
    if (board.now >= due) board.change(task, { state: "rejected", message });
    else if (startAsked !== task.startAsked) board.change(task, { startAsked });
  }
}

/** Returns how long a task's health check may keep it from running, in ms. */
function healthCheckMs({ health, sandbox, state }: TaskRecord): number {
  const check = wholeCheck(health);
  if (sandbox.Command.Image === undefined || health?.Args?.length === 0)
    return check === undefined
      ? 0
      : (check.StartPeriod + (check.Interval + check.Timeout) * check.Retries) * 1000;
  return state === "starting" ? imageCheckMs : 0; // the image's times count for those that the service leaves out
}

/** Ends the tasks that a ready node does not stop. Otherwise a worker could keep its backends, and hold an update up for ever. */
export function endUnstopped(board: TaskBoard): void {
  for (const task of board.all) {
    if (task.node === undefined || task.desiredState === "running" || hasEnded(task)) continue;
    const stopAsked = board.statusOf(task.node).state === "ready" ? (task.stopAsked ?? board.now) : undefined;
    const due = (stopAsked ?? Number.POSITIVE_INFINITY) + task.sandbox.StopTimeout * 1000 + stoppingMs;
    board.lookAgainAt(due);
    if (board.now >= due)
      board.change(task, { state: "orphaned", message: "its node has not stopped it in time" });
    else if (stopAsked !== task.stopAsked) board.change(task, { stopAsked });
  }
}

/** Whether a node was told to stop a task long ago, and has not even said that it has got the task. */
export function isIgnored({ state, desiredState, changed }: TaskRecord, now: number): boolean {
  return state === "assigned" && desiredState === "shutdown" && now >= changed + assignedMs;
}
