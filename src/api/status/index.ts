// Status helpers shared by the daemon and its clients, so both describe services, tasks and findings the
// same way. Clients import this file directly, because src/api/index.ts would load the schemas.

import type { Disk, Service, Task, Usage } from "../schema/index.ts";

export { isShared } from "./checks.ts";
export { deployFindings, pendingChanges } from "./deploy.ts";
export { defineFindings, findingOf, findingText, mergeFindings, since, worstFirst } from "./findings.ts";
export {
  isMisconfigured,
  killsText,
  listenAdvice,
  type RolloutState,
  rolloutState,
  whyUnreachable,
} from "./rollout.ts";
export { runFinding, runText, runTimeText, scheduleFindings, unresolvedRun } from "./schedule.ts";
export { isGlobal, isJob, serviceModes } from "./service-mode.ts";
export { defaultStopTimeout, stopTimeoutFields } from "./stop-timeout.ts";

/** Whether the task is in a terminal state. */
export function hasEnded({ State }: Task): boolean {
  return ["complete", "failed", "rejected", "shutdown", "orphaned"].includes(State);
}

/** Formats a service's task counts, such as `3/3` or `2/3 (1 unknown)`. `unit` follows the fraction. */
export function replicasText(service: Service, unit = ""): string {
  const { Running, Desired, Unknown, Completed, ScheduleStatus: schedule } = service;
  if (schedule !== undefined && Running + Desired === 0) return schedule.Next ? "scheduled" : "paused";
  const completed = Completed === undefined ? "" : ` (${Completed}/${Desired} completed)`;
  return `${Running}/${Desired}${unit}${completed}${Unknown === undefined ? "" : ` (${Unknown} unknown)`}`;
}

/** Returns a whole percentage, rounded down. It is 0 for a resource without a limit, such as inodes on Btrfs. */
export function percentUsed({ Used, Available }: Usage): number {
  return Used === 0 ? 0 : Math.floor((100 * Used) / (Used + Available));
}

// The rules in examples/monitoring/alerts.yaml use the same thresholds.
const lowDiskPercent = 90;
/** A large disk with this much left is not about to fill, whatever its percentage. */
const plenty = { bytes: 50e9, inodes: 1e6 } as const;

/** Returns what a disk is running out of, if anything. */
export function scarceResource({ Bytes, Inodes }: Disk): "space" | "inodes" | undefined {
  const isLow = (usage: Usage, enough: number) =>
    percentUsed(usage) >= lowDiskPercent && usage.Available < enough;
  if (isLow(Bytes, plenty.bytes)) return "space";
  return isLow(Inodes, plenty.inodes) ? "inodes" : undefined;
}

/** Strips the ID suffix from a task name, for display. */
export function shortTaskName(name: string): string {
  const parts = name.split(".");
  return parts.length > 2 && /^\w{12,}$/.test(parts.at(-1) ?? "") ? parts.slice(0, -1).join(".") : name;
}
