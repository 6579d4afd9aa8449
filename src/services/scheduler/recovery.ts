import { acceptsTasks } from "../model/constraints.ts";
import { hasEnded, type ServiceRecord, type TaskRecord } from "../model/records.ts";
import type { TaskBoard } from "./task-board.ts";
import { isUpdating } from "./update.ts";

/** How long a new leader assumes that unavailable nodes may still be booting. */
export const recoveryMs = 120_000;

/**
 * Caps replicas per node after a cluster-wide outage, so that the first node to boot does not get them all.
 * Returns undefined if the service is not recovering from an outage.
 */
export function recoveryShare(board: TaskBoard, service: ServiceRecord): number | undefined {
  const { leadsSince } = board.facts;
  if (board.now >= leadsSince + recoveryMs || isUpdating(service)) return undefined;
  // Distinguish an outage from an ordinary leader change, which leaves the existing tasks running.
  const earlier = board
    .tasksBySlot(service.id)
    .flat()
    .filter(({ created }) => board.timeOf(created) < leadsSince);
  const hasSurvived = (task: TaskRecord) => task.status.state === "running" && board.isReady(task.node);
  const hasDied = (task: TaskRecord) =>
    hasEnded(task) && task.status.state !== "orphaned" && board.timeOf(task.status.changed) >= leadsSince;
  if (earlier.length === 0 || (earlier.some(hasSurvived) && !earlier.some(hasDied))) return undefined;

  const nodes = [...board.index.nodes.all.values()].filter(({ node }) => acceptsTasks(service, node));
  if (nodes.every(({ status }) => status.state === "ready")) return undefined;
  return Math.ceil(service.spec.Replicas / nodes.length);
}
