// The restart policy's rules. Managers apply them by replacing a task, and nodes by restarting its container.

import type { ServiceSpec } from "../../api/index.ts";

type RestartPolicy = ServiceSpec["Restart"];

/** Bounds of the exponential restart backoff, in ms. */
const minDelayMs = 100;
const maxDelayMs = 300_000;

interface FinishedRun {
  readonly hasFailed: boolean;
  readonly ranMs: number;
  /** The number of consecutive failures before this run. */
  readonly failures: number;
}

/** Returns the number of consecutive failures after a run, or undefined if the policy forbids another run. */
export function failuresAfter(
  { Condition, MaxAttempts }: RestartPolicy,
  { hasFailed, ranMs, failures }: FinishedRun,
): number | undefined {
  if (Condition === "none" || (Condition === "on-failure" && !hasFailed)) return undefined;
  // Reset the backoff if the task ran long enough.
  const count = hasFailed && ranMs <= maxDelayMs ? failures + 1 : 0;
  return MaxAttempts > 0 && count > MaxAttempts ? undefined : count;
}

/** Returns how long to wait before the next run, given the number of consecutive failures. */
export function restartDelayMs({ Delay }: RestartPolicy, failures: number): number {
  return Math.min(
    Math.max(Delay * 1000, minDelayMs) * 2 ** Math.max(0, failures - 1),
    Math.max(Delay * 1000, maxDelayMs),
  );
}
