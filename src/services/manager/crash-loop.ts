// Detects a replica that keeps exiting. Its current task says nothing about that, because it runs most of the time.

import { hasEnded, hasFailed, type ServiceRecord, type TaskRecord } from "../model/records.ts";
import { isWanted } from "../scheduler/slot.ts";

/** A run counts as a crash if it was shorter than this, in ms. A task that exits with 0 may be a periodic job. */
const earlyMs = { failure: 600_000, success: 10_000 } as const;
/** The number of consecutive crashes that make a crash loop. */
const minCrashes = 2;
/** A replica has recovered once it has run for this long, and for twice as long as any of its crashes. */
const recoveryMs = 15_000;

export interface CrashLoop {
  /** The task that crashed last. */
  readonly task: TaskRecord;
  /** When the oldest of the crashes on record happened, in Unix ms. */
  readonly since: number;
}

/** Returns the crash loop of a replica that is still being restarted. `slot` has its tasks, oldest first. */
export function crashLoopOf(
  { taskVersion }: Pick<ServiceRecord, "taskVersion">,
  slot: readonly TaskRecord[],
  now: number,
): CrashLoop | undefined {
  const current = slot.findLast(isWanted);
  if (current === undefined || hasEnded(current)) return undefined;
  const ended = slot.filter((task) => task.spec.version === taskVersion && hasEnded(task));
  const crashes = ended.slice(ended.findLastIndex((task) => !isCrash(task)) + 1);
  const [first, last] = [crashes[0], crashes.at(-1)];
  if (first === undefined || last === undefined || crashes.length < minCrashes) return undefined;
  const upMs = now - (current.status.runningSince ?? now);
  const hasRecovered = upMs >= Math.max(recoveryMs, ...crashes.map((task) => 2 * runMs(task)));
  return hasRecovered ? undefined : { task: last, since: first.status.changed };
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
