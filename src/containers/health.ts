import { stripVTControlCharacters } from "node:util";
import type { HealthCheck } from "../api/index.ts";
import {
  abortOnDispose,
  type Clock,
  compact,
  isWeftError,
  type Job,
  messageOf,
  privateText,
  unprintable,
  WeftError,
} from "../core/index.ts";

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
   * the command is running, unless it exits first. Rejects if it can't be launched.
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

/** The result of one check. `unknown` is a failure of weft, the runtime or the engine, and says nothing about the container. */
type Outcome = { readonly kind: "passed" } | { readonly kind: "failed" | "unknown"; readonly reason: string };

/** The launch errors that the container's own files or settings cause. */
const containerFaults = ["COMMAND_NOT_FOUND", "COMMAND_NOT_EXECUTABLE", "INVALID_COMMAND"] as const;

/** Runs one container's health check. All methods reject when `signal` is aborted. */
export class HealthChecker {
  readonly #container: CheckTarget;
  readonly #check: ResolvedCheck;
  readonly #clock: Clock;
  readonly #job: Pick<Job, "fail" | "succeed">;
  #last: Outcome | undefined;

  /** `job` fails for as long as checks can't be run, which shows in `weft status` and `weft doctor`. */
  constructor(
    container: CheckTarget,
    check: ResolvedCheck,
    clock: Clock,
    job: Pick<Job, "fail" | "succeed">,
  ) {
    this.#container = container;
    this.#check = check;
    this.#clock = clock;
    this.#job = job;
  }

  /** Waits for the first success. Returns the failure reason if the start period and retries run out. */
  async untilHealthy(signal: AbortSignal): Promise<string | undefined> {
    const { StartPeriod, Interval, Retries } = this.#check;
    const periodEnd = this.#clock.monotonic() + StartPeriod * 1000;
    const end = periodEnd + Interval * Retries * 1000;
    for (let attempt = 1, failures = 0; ; attempt++) {
      const outcome = await this.#runOnce(signal);
      if (outcome.kind === "passed") return undefined;
      if (outcome.kind === "failed" && ++failures >= Retries && this.#clock.monotonic() >= end)
        return outcome.reason;
      await this.#clock.sleep(
        startDelayMs(this.#check, attempt, periodEnd - this.#clock.monotonic()),
        signal,
      );
    }
  }

  /** Waits for `Retries` failures with no success between them, and returns the last failure reason. */
  async untilUnhealthy(signal: AbortSignal): Promise<string> {
    for (let failures = 0; ;) {
      await this.#clock.sleep(this.#check.Interval * 1000, signal);
      const outcome = await this.#runOnce(signal);
      if (outcome.kind === "passed") failures = 0;
      if (outcome.kind === "failed" && ++failures >= this.#check.Retries) return outcome.reason;
    }
  }

  /** Waits until an unhealthy container passes a check, or until `shouldWait` is false after one. */
  async untilRecovered(signal: AbortSignal, shouldWait = async () => true): Promise<void> {
    do await this.#clock.sleep(this.#check.Interval * 1000, signal);
    while ((await this.#runOnce(signal)).kind !== "passed" && (await shouldWait()));
  }

  async #runOnce(signal: AbortSignal): Promise<Outcome> {
    signal.throwIfAborted();
    const outcome = await this.#execute(signal);
    signal.throwIfAborted();
    // One such error is normal when the container is just exiting.
    if (outcome.kind !== "unknown") this.#job.succeed();
    else if (this.#last?.kind === "unknown")
      this.#job.fail(
        new WeftError(
          "LAUNCH",
          `weft cannot run the check, so the container's health is unknown: ${outcome.reason}`,
        ),
      );
    this.#last = outcome;
    return outcome;
  }

  async #execute(signal: AbortSignal): Promise<Outcome> {
    const { Args, Timeout } = this.#check;
    using done = abortOnDispose(signal);
    const end = () => done.abort();
    let output = Buffer.alloc(0);
    const keepTail = (chunk: Uint8Array) => {
      output = Buffer.concat([output, chunk]).subarray(-maxOutputBytes);
    };
    const endAfter = (ms: number) => void this.#clock.sleep(ms, done.signal).then(end, end);
    let hasStarted = false;
    const onStart = () => {
      hasStarted = true;
      endAfter(Timeout * 1000);
    };
    const failed = (what: string, detail = printableLine(output.toString())): Outcome => ({
      kind: "failed",
      reason: `unhealthy: health check ${what}${detail && `: ${privateText(detail)}`}`,
    });
    endAfter(launchMs + Timeout * 1000);
    try {
      // Wait for cleanup even after a timeout, so that checks never overlap.
      const code = await this.#container.exec(Args, done.signal, keepTail, onStart);
      if (code === null) return { kind: "unknown", reason: "the engine reported no exit code" };
      return code === 0 ? { kind: "passed" } : failed(`exited with code ${code}`);
    } catch (error) {
      if (done.signal.aborted && hasStarted) return failed(`timed out after ${Timeout}s`);
      if (done.signal.aborted)
        return { kind: "unknown", reason: `it did not start within ${launchMs / 1000}s` };
      const reason = printableLine(messageOf(error)).slice(-maxOutputBytes);
      const isOwnFault = containerFaults.some((code) => isWeftError(error, code));
      return isOwnFault ? failed("could not run", reason) : { kind: "unknown", reason };
    }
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
