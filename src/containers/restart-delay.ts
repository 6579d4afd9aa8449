import type { RestartPolicy } from "../api/index.ts";

/** The delay before the first restart, in ms. As in Docker, each further delay is twice as long. */
const firstDelayMs = 100;
const longestDelayMs = 60_000;
/** After a run of this length, in ms, the delays begin again with the shortest. */
const steadyMs = 10_000;

/** The last run of a command. */
export interface EndedRun {
  /** The exit code. Undefined if it is unknown. */
  readonly code: number | undefined;
  /** The duration of the run in ms. */
  readonly ranMs: number;
  /** The number of automatic restarts so far. */
  readonly restarts: number;
  /** The delay before the run, in ms. 0 if a user started it. */
  readonly lastDelayMs: number;
}

/** Returns the delay before the next restart in ms, or undefined if the policy wants no restart. */
export function restartDelay(policy: RestartPolicy, run: EndedRun): number | undefined {
  if (!wantsRestart(policy, run)) return undefined;
  return longerDelay(run.ranMs >= steadyMs ? 0 : run.lastDelayMs);
}

/** Returns the delay that follows a delay of `lastDelayMs`, in ms. */
export function longerDelay(lastDelayMs: number): number {
  return Math.min(Math.max(lastDelayMs * 2, firstDelayMs), longestDelayMs);
}

function wantsRestart({ Name, MaximumRetryCount }: RestartPolicy, { code, restarts }: EndedRun): boolean {
  if (Name === "always" || Name === "unless-stopped") return true;
  // An unknown exit status does not count as a failure.
  if (Name !== "on-failure" || code === undefined || code === 0) return false;
  return MaximumRetryCount === 0 || restarts < MaximumRetryCount;
}
