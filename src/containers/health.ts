import { stripVTControlCharacters } from "node:util";
import type { HealthCheck } from "../api/index.ts";
import { abortOnDispose, type Clock, compact, messageOf, unprintable } from "../core/index.ts";

/** A health check with defaults applied. A `StartInterval` of 0 selects the default backoff. */
export type ResolvedCheck = { readonly [Field in keyof HealthCheck]-?: NonNullable<HealthCheck[Field]> };

/**
 * Merges health check settings. The user's override the image's, which override the defaults. Returns
 * undefined if there is no health check.
 */
export function resolveCheck(user: HealthCheck = {}, image: HealthCheck = {}): ResolvedCheck | undefined {
  const defaults = { Args: [], Interval: 30, Timeout: 30, Retries: 3, StartPeriod: 0, StartInterval: 0 };
  const check = { ...defaults, ...compact(image), ...compact(user) };
  return check.Args.length === 0 ? undefined : check;
}

/** A running container that health checks can execute in. */
export interface CheckTarget {
  /**
   * Runs one health check and returns its exit code. Passes stdout and stderr to `onOutput`. Calls `onStart` once
   * the command is running, unless it exits first.
   */
  exec(
    args: readonly string[],
    signal: AbortSignal,
    onOutput: (chunk: Uint8Array) => void,
    onStart: () => void,
  ): Promise<number | null>;
}

/** Backoff between health checks during startup. Starts short so fast containers get traffic early. */
const startBackoff = { firstMs: 500, factor: 1.5, maxMs: 5000 };
/** Time allowed for the runtime to launch a check. As in Docker, the check's own timeout starts afterward. */
const launchMs = 60_000;
/** How many bytes to report from the end of a failed check's output. Must fit in a task's status message. */
const maxOutputBytes = 300;

/** Runs one container's health check. All methods reject when `signal` is aborted. */
export class HealthChecker {
  readonly #container: CheckTarget;
  readonly #check: ResolvedCheck;
  readonly #clock: Clock;

  constructor(container: CheckTarget, check: ResolvedCheck, clock: Clock) {
    this.#container = container;
    this.#check = check;
    this.#clock = clock;
  }

  /** Waits for the first success. Returns the failure reason if the start period and retries run out. */
  async untilHealthy(signal: AbortSignal): Promise<string | undefined> {
    const { StartPeriod, Interval, Retries } = this.#check;
    const periodEnd = this.#clock.monotonic() + StartPeriod * 1000;
    const end = periodEnd + Interval * Retries * 1000;
    for (let attempt = 1; ; attempt++) {
      const failure = await this.#runOnce(signal);
      if (failure === undefined || (attempt >= Retries && this.#clock.monotonic() >= end)) return failure;
      await this.#clock.sleep(
        startDelayMs(this.#check, attempt, periodEnd - this.#clock.monotonic()),
        signal,
      );
    }
  }

  /** Waits for `Retries` consecutive failures and returns the last failure reason. */
  async untilUnhealthy(signal: AbortSignal): Promise<string> {
    for (let failures = 0; ;) {
      await this.#clock.sleep(this.#check.Interval * 1000, signal);
      const failure = await this.#runOnce(signal);
      failures = failure === undefined ? 0 : failures + 1;
      if (failure !== undefined && failures >= this.#check.Retries) return failure;
    }
  }

  /** Waits until an unhealthy container passes a check. */
  async untilRecovered(signal: AbortSignal): Promise<void> {
    do await this.#clock.sleep(this.#check.Interval * 1000, signal);
    while ((await this.#runOnce(signal)) !== undefined);
  }

  async #runOnce(signal: AbortSignal): Promise<string | undefined> {
    const { Args, Timeout } = this.#check;
    signal.throwIfAborted();
    using done = abortOnDispose(signal);
    const end = () => done.abort();
    let output = Buffer.alloc(0);
    const keepTail = (chunk: Uint8Array) => {
      output = Buffer.concat([output, chunk]).subarray(-maxOutputBytes);
    };
    const endAfter = (ms: number) => void this.#clock.sleep(ms, done.signal).then(end, end);
    const onStart = () => endAfter(Timeout * 1000);
    endAfter(launchMs + Timeout * 1000);
    // Wait for cleanup even after a timeout, so that checks never overlap.
    const failure = await this.#container.exec(Args, done.signal, keepTail, onStart).then(
      (status) => (status === 0 ? undefined : `exited with code ${status ?? "unknown"}`),
      (error: unknown) =>
        done.signal.aborted ? `timed out after ${Timeout}s` : `could not run: ${messageOf(error)}`,
    );
    signal.throwIfAborted();
    if (failure === undefined) return undefined;
    const detail = printableLine(output.toString());
    return `unhealthy: health check ${failure}${detail && `: ${detail}`}`;
  }
}

/**
 * Returns the delay after a failed startup check. As in Docker, `StartInterval` applies only during the start
 * period.
 */
function startDelayMs(
  { Interval, StartInterval }: ResolvedCheck,
  attempt: number,
  periodLeftMs: number,
): number {
  if (StartInterval > 0 && periodLeftMs > 0) return Math.min(StartInterval * 1000, periodLeftMs);
  const { firstMs, factor, maxMs } = startBackoff;
  return Math.min(firstMs * factor ** (attempt - 1), maxMs, Interval * 1000);
}

/** Flattens untrusted output into one line that is safe to print on a terminal. */
function printableLine(text: string): string {
  return stripVTControlCharacters(text).split(unprintable).join(" ").replace(/\s+/g, " ").trim();
}
