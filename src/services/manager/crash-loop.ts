// Detects a replica that keeps exiting. Its current task says nothing about that, because it runs most of the time.

import { hasEnded, hasFailed, type TaskRecord } from "../model/records.ts";
import { isWanted } from "../scheduler/slot.ts";

/** A run counts as a crash if it was shorter than this, in ms. A task that exits with 0 may be a periodic job. */
const earlyMs = { failure: 600_000, success: 10_000 } as const;
/** The number of consecutive crashes that make a crash loop. */
const minCrashes = 2;
/** A replica has recovered once it has run for this long, and for twice as long as any of its crashes, or runs a new version. */
const recoveryMs = 15_000;

export interface CrashLoop {
  /** The task that crashed last. */
  readonly task: TaskRecord;
  /** When the oldest of the crashes on record happened, in Unix ms. */
  readonly since: number;
}

/** Returns the crash loop of a replica that is still being restarted. `slot` has its tasks, oldest first. */
export function crashLoopOf(slot: readonly TaskRecord[], now: number): CrashLoop | undefined {
  const current = slot.findLast(isWanted);
  if (current === undefined || hasEnded(current)) return undefined;
  // An update or a drain may have stopped a task since, which says nothing about whether it would have crashed.
  const at = slot.findLastIndex((task) => hasEnded(task) && task.status.state !== "shutdown");
  const ended = slot.slice(0, at + 1).filter(hasEnded);
  const crashes = ended.slice(ended.findLastIndex((task) => !isCrash(task)) + 1);
  const [first, last] = [crashes[0], crashes.at(-1)];
  if (first === undefined || last === undefined || crashes.length < minCrashes) return undefined;
  const neededMs = Math.max(recoveryMs, ...crashes.map((task) => 2 * runMs(task)));
  const provesRecovery = (task: TaskRecord) => {
    const { runningSince, changed } = task.status;
    if (runningSince === undefined) return false;
    return (
      task.spec.version !== last.spec.version || (hasEnded(task) ? changed : now) - runningSince >= neededMs
    );
  };
  return slot.slice(at + 1).some(provesRecovery) ? undefined : { task: last, since: first.status.changed };
}

function isCrash(task: TaskRecord): boolean {
  const { state, isInterrupted, presumedEnd } = task.status;
  if (isInterrupted || presumedEnd !== undefined) return false;
  if (state === "complete") return runMs(task) < earlyMs.success;
  return hasFailed(task) && runMs(task) < earlyMs.failure;
}

function runMs({ status: { changed, runningSince = changed } }: TaskRecord): number {
  return changed - runningSince;
}
