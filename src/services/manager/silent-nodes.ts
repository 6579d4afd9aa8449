// The steps of orchestrate() for the tasks of nodes that are not ready.
import type { NodeRecord } from "../../cluster/index.ts";
import { wholeCheck } from "../../containers/index.ts";
import { hasEnded, isBeingPrepared, mayReturn, type TaskRecord, type TaskTemplate } from "../records.ts";
import type { ClusterView } from "./cluster-view.ts";
import { mayRunOn } from "./constraints.ts";
import type { ServiceSlot, Slot } from "./slot.ts";

/** How long a ready node may take to start a task, besides its health check, in ms. A large image takes minutes. */
const startingMs = 1_800_000;
/** How long an image's own health check may take, in ms. Only the node knows the check, and it keeps the check's limit itself. */
const imageCheckMs = 86_400_000;
/** How much longer than its grace period a task may take to stop, in ms. Before the signal, its clients have to leave. */
const stoppingMs = 30_000;

/** Marks the tasks of nodes that are down or removed. The next steps replace them. A task that was running may still return. */
export function giveUpLost(slot: Slot): void {
  for (const task of slot.tasks) {
    if (task.node === undefined || hasEnded(task)) continue;
    const node = slot.cluster.node(task.node);
    const { state, reason, isDoubtful } = slot.cluster.statusOf(task.node);
    if (node !== undefined && state !== "down") continue;
    slot.setStatus(task, {
      state: "orphaned",
      message: node === undefined ? "its node was removed" : `node ${node.hostname} is down: ${reason}`,
      presumedEnd: { cause: isDoubtful ? "manager-isolated" : "node-down" },
    });
    if (task.status.state !== "running") slot.stop(task);
  }
}

/** Gives an orphaned task its slot back if its node returns with it before a successor runs. Gives the task up otherwise. */
export function settleOrphans(slot: ServiceSlot): void {
  const { cluster, service } = slot;
  for (const orphan of slot.tasks.filter(mayReturn)) {
    const node = cluster.node(orphan.node);
    const successors = slot.wanted;
    const isOutdated = orphan.spec.version !== service.taskVersion && service.update?.state !== "paused";
    const { presumedEnd } = orphan.status;
    const outranksSuccessor = presumedEnd?.cause === "manager-isolated" && !isOutdated;
    const isReplaced = !outranksSuccessor && successors.some(({ status }) => status.state === "running");
    const hasPlace = node !== undefined && mayRunOn(service, node) && orphan.slot <= service.spec.Replicas;
    if (!hasPlace || isReplaced) slot.stop(orphan);
    else if (presumedEnd?.isRefuted && cluster.statusOf(node.id).state !== "down") {
      slot.setStatus(orphan, { state: "running", message: "", presumedEnd: undefined });
      // An orphan that has missed an update keeps serving until its replacement is prepared.
      if (!isOutdated) for (const successor of successors) slot.stop(successor);
      else if (successors.length === 0) slot.add(orphan);
    }
  }
}

/** Gives a task to another node if its node does not start it. A task of mode `global` has no other node. */
export function moveWaiting(slot: ServiceSlot): void {
  const task = slot.wanted.at(-1);
  const node = slot.cluster.node(task?.node);
  if (task === undefined || node === undefined || task.onlyNode !== undefined) return;
  const why = whyStuck(slot, task, node);
  if (why === undefined) return;
  slot.stop(task);
  slot.setStatus(task, { message: `node ${node.hostname} ${why}` });
  slot.add(task, { failures: task.spec.failures });
}

function whyStuck(slot: Slot, task: TaskRecord, node: NodeRecord): string | undefined {
  const { cluster } = slot;
  if (!isBeingPrepared(task)) return undefined;
  const { state, reason } = cluster.statusOf(node.id);
  if (state !== "ready") return `is ${state}: ${reason}`;
  if (task.status.state !== "assigned") return undefined;
  const { assignedMs } = cluster;
  const due = Math.max(task.status.changed, cluster.facts.leadsSince) + assignedMs;
  slot.lookAgainAt(due);
  return cluster.now >= due ? `has not taken the task within ${assignedMs / 1000} s` : undefined;
}

/** Ends the tasks that never come to run. Otherwise a worker, or a download that hangs, would hold an update up without a word. */
export function rejectUnstarted(slot: Slot): void {
  const { cluster } = slot;
  for (const task of slot.tasks) {
    if (task.spec.desiredState !== "running" || task.status.state === "running" || hasEnded(task)) continue;
    const node = cluster.node(task.node);
    if (node === undefined) continue;
    const isWaiting = task.spec.isHeld && task.status.state === "ready";
    const startAsked =
      cluster.isReady(node.id) && !isWaiting ? (task.status.startAsked ?? cluster.now) : undefined;
    const startWithinMs = startingMs + healthCheckMs(task, cluster.templateOf(task));
    const due = Math.max(startAsked ?? Number.POSITIVE_INFINITY, cluster.facts.leadsSince) + startWithinMs;
    slot.lookAgainAt(due);
    const minutes = Math.round(startWithinMs / 60_000);
    if (cluster.now >= due)
      slot.setStatus(task, {
        state: "rejected",
        message: `node ${node.hostname} has not started it within ${minutes} minutes`,
        presumedEnd: { cause: "timeout" },
      });
    else if (startAsked !== task.status.startAsked) slot.setStatus(task, { startAsked });
  }
}

/** Returns how long a task's health check may keep it from running, in ms. */
function healthCheckMs({ status: { state } }: TaskRecord, { health, container }: TaskTemplate): number {
  const check = wholeCheck(health);
  if (container.Command.Image === undefined || health?.Args?.length === 0)
    return check === undefined
      ? 0
      : (check.StartPeriod + (check.Interval + check.Timeout) * check.Retries) * 1000;
  return state === "starting" ? imageCheckMs : 0; // the image's times count for those that the service leaves out
}

/** Ends the tasks that a ready node does not stop. Otherwise a worker could keep its backends, and hold an update up for ever. */
export function endUnstopped(slot: Slot): void {
  const { cluster } = slot;
  for (const task of slot.tasks) {
    if (task.node === undefined || task.spec.desiredState === "running" || hasEnded(task)) continue;
    const stopAsked = cluster.isReady(task.node) ? (task.status.stopAsked ?? cluster.now) : undefined;
    const { StopTimeout } = cluster.templateOf(task).container;
    const due = (stopAsked ?? Number.POSITIVE_INFINITY) + StopTimeout * 1000 + stoppingMs;
    slot.lookAgainAt(due);
    if (task.status.state === "assigned") slot.lookAgainAt(task.status.changed + cluster.assignedMs); // see isIgnored()
    if (cluster.now >= due)
      slot.setStatus(task, {
        state: "orphaned",
        message: "its node has not stopped it in time",
        presumedEnd: { cause: "timeout" },
      });
    else if (stopAsked !== task.status.stopAsked) slot.setStatus(task, { stopAsked });
  }
}

/** Whether a node was told to stop a task long ago, and has not even said that it has got the task. */
export function isIgnored(task: TaskRecord, { now, assignedMs }: ClusterView): boolean {
  const { state, changed } = task.status;
  const { desiredState } = task.spec;
  return state === "assigned" && desiredState === "shutdown" && now >= changed + assignedMs;
}
