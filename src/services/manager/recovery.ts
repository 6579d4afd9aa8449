import { hasEnded, type ServiceRecord, type TaskRecord } from "../records.ts";
import { takesTasks } from "./constraints.ts";
import type { TaskBoard } from "./task-board.ts";
import { isUpdating } from "./update.ts";

/** How long after a leader's start other hosts may still be booting, in ms. */
export const recoveryMs = 120_000;

/**
 * After a cluster-wide outage, the first node to boot would get every replica. Returns how many it may take while the others are still
 * expected back, or undefined if the service is not recovering from such an outage.
 */
export function recoveryShare(board: TaskBoard, service: ServiceRecord): number | undefined {
  const { leadsSince } = board.facts;
  if (board.now >= leadsSince + recoveryMs || isUpdating(service)) return undefined;
  // After an ordinary change of leader, tasks from before it are still running, and none has died on a node that can report it.
  const earlier = board
    .tasksBySlot(service.id)
    .flat()
    .filter(({ created }) => created < leadsSince);
  const hasSurvived = (task: TaskRecord) => task.status.state === "running" && board.isReady(task.node);
  const hasDied = (task: TaskRecord) =>
    hasEnded(task) && task.status.state !== "orphaned" && task.status.changed >= leadsSince;
  if (earlier.length === 0 || (earlier.some(hasSurvived) && !earlier.some(hasDied))) return undefined;

  const nodes = [...board.index.nodes.all.values()].filter(({ node }) => takesTasks(service, node));
  if (nodes.every(({ status }) => status.state === "ready")) return undefined;
  return Math.ceil(service.spec.Replicas / nodes.length);
}
