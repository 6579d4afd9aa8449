import type { RestartPolicy } from "../api/index.ts";

/** The delay before the first restart. It doubles with each restart, as in Docker. */
const firstDelayMs = 100;
const maxDelayMs = 60_000;
/** The backoff resets once a container has run for this long. */
const resetAfterMs = 10_000;

/** A container's most recent run. */
export interface LastRun {
  /** The exit code, or undefined if unknown. */
  readonly code: number | undefined;
  readonly ranMs: number;
  /** The number of automatic restarts so far. */
  readonly restarts: number;
  /** The backoff that preceded this run, or 0 for a manual start. */
  readonly lastDelayMs: number;
}

/** Returns the delay in ms before the next restart, or undefined if the policy says not to restart. */
export function restartDelay(policy: RestartPolicy, run: LastRun): number | undefined {
  if (!wantsRestart(policy, run)) return undefined;
  return nextDelay(run.ranMs >= resetAfterMs ? 0 : run.lastDelayMs);
}

/** Returns the next exponential backoff delay, in ms. */
export function nextDelay(lastDelayMs: number): number {
  return Math.min(Math.max(lastDelayMs * 2, firstDelayMs), maxDelayMs);
}

function wantsRestart({ Name, MaximumRetryCount }: RestartPolicy, { code, restarts }: LastRun): boolean {
  if (Name === "always" || Name === "unless-stopped") return true;
  // An unknown exit code does not count as a failure.
  if (Name !== "on-failure" || code === undefined || code === 0) return false;
  return MaximumRetryCount === 0 || restarts < MaximumRetryCount;
}
