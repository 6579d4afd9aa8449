import { once, setMaxListeners } from "node:events";
import type { Clock, Random } from "./clock.ts";
import { messageOf } from "./errors.ts";

/** Dependencies shared by all of a daemon's jobs. */
export interface JobDeps {
  readonly clock: Pick<Clock, "sleep">;
  readonly random: Random;
  /** The subset of a pino logger that jobs use. */
  readonly log: Readonly<Record<"info" | "warn", (fields: object, message: string) => void>>;
}

/** A job whose last run failed. */
export interface FailingJob {
  /** The component that owns the job, such as `cluster`. */
  readonly component: string;
  readonly name: string;
  readonly error: unknown;
}

/** A job's run interval and backoff. */
export interface JobSchedule {
  /** The delay between runs. Doubles with each consecutive failure after the first. */
  readonly delayMs: number;
  /** The backoff cap. Default: 4000, or `delayMs` if that is greater. */
  readonly maxDelayMs?: number;
}

/** Default backoff cap. Short enough for a job to recover before the node's heartbeat times out. */
const maxDelayMs = 4000;

/**
 * Runs background jobs that can fail transiently. A failure is logged once, reported by `weft doctor` and in
 * metrics, and retried with backoff. Jobs are stopped as a group.
 */
export class Jobs {
  readonly deps: JobDeps;
  readonly component: string;
  /** Once aborted, the group starts no more runs and ignores failures. */
  readonly signal: AbortSignal;
  /** Shared by all of the daemon's job groups. */
  readonly #failing: Set<Job>;

  /** Each daemon creates one root instance. The optional parameters are used by {@link group}. */
  constructor(
    deps: JobDeps,
    component = "daemon",
    signal: AbortSignal = new AbortController().signal,
    failing = new Set<Job>(),
  ) {
    this.deps = deps;
    this.component = component;
    this.signal = signal;
    this.#failing = failing;
  }

  /** Creates a job group that stops when `signal` is aborted. Stopping the parent does not stop it. */
  group(signal: AbortSignal, component = this.component): Jobs {
    setMaxListeners(0, signal); // one per sleeper
    const forget = () => {
      for (const job of this.#failing) if (job.group.signal === signal) this.#failing.delete(job);
    };
    signal.addEventListener("abort", forget, { once: true });
    return new Jobs(this.deps, component, signal, this.#failing);
  }

  /**
   * Creates a job without starting it. `name` is for display. While the `cause` job is failing, this job's
   * failures are expected, so they are neither logged nor listed.
   */
  add(name: string, { cause }: { readonly cause?: Job } = {}): Job {
    return new Job(this, name, cause, this.#failing);
  }

  /** Returns the jobs, across all groups, whose last run failed. */
  failing(): readonly FailingJob[] {
    return [...this.#failing]
      .filter(({ cause }) => cause?.failure === undefined)
      .map(({ group, name, failure }) => ({ component: group.component, name, error: failure }));
  }
}

/** A single background job (see {@link Jobs}). Its methods never reject. */
export class Job {
  readonly group: Jobs;
  readonly name: string;
  readonly cause: Job | undefined;
  readonly #failing: Set<Job>;
  #failure: unknown;
  /** The number of consecutive failures. */
  #failures = 0;
  #loggedReason: string | undefined;
  /** Aborting this interrupts the current sleep, or skips the next one if the job is running. */
  #wake = new AbortController();
  /** Upper bound on the next sleep. */
  #dueInMs = Number.POSITIVE_INFINITY;

  constructor(group: Jobs, name: string, cause: Job | undefined, failing: Set<Job>) {
    this.group = group;
    this.name = name;
    this.cause = cause;
    this.#failing = failing;
  }

  /** The error from the last run, or undefined if it succeeded. */
  get failure(): unknown {
    return this.#failure;
  }

  /** Runs `work` once and returns whether it succeeded. */
  async attempt(work: () => unknown): Promise<boolean> {
    if (this.group.signal.aborted) return false;
    try {
      await work();
      this.succeed();
      return true;
    } catch (error) {
      this.fail(error);
      return false;
    }
  }

  /** Retries `work` until it succeeds or the group is stopped. */
  async retry(schedule: JobSchedule, work: () => unknown): Promise<void> {
    while (!this.group.signal.aborted && !(await this.#run(work))) await this.#sleep(schedule);
  }

  /** Runs `work` periodically until the group is stopped. */
  async repeat(schedule: JobSchedule, work: () => unknown): Promise<void> {
    while (!this.group.signal.aborted) {
      await this.#run(work);
      await this.#sleep(schedule);
    }
  }

  /**
   * Runs `work` now, and then only after {@link wake} or {@link runAgainIn}, so that an idle job needs no timer.
   * Failures are retried with `backoff`.
   */
  async whenWoken(backoff: JobSchedule, work: () => unknown): Promise<void> {
    while (!this.group.signal.aborted) await this.#sleep((await this.#run(work)) ? undefined : backoff);
  }

  /** Triggers the next run immediately. Calls made during a run are coalesced into one more run. */
  wake(): void {
    this.#wake.abort("woken"); // the default reason is an error, whose stack trace is costly
  }

  /** Schedules the next run at most `ms` after the current one. */
  runAgainIn(ms: number): void {
    this.#dueInMs = Math.max(0, ms);
  }

  /** Marks the job as healthy. Long-running work, such as a stream, calls this once it is established. */
  succeed(): void {
    if (this.#loggedReason !== undefined) this.group.deps.log.info(this.#logFields, "recovered");
    this.#failure = undefined;
    this.#failures = 0;
    this.#loggedReason = undefined;
    this.#failing.delete(this);
  }

  /** Records a failure and logs it, unless the message is the same as last time. */
  fail(error: unknown): void {
    if (this.group.signal.aborted) return;
    this.#failure = error ?? new Error("unknown error");
    this.#failures++;
    this.#failing.add(this);
    if (messageOf(error) === this.#loggedReason || this.cause?.failure !== undefined) return;
    this.#loggedReason = messageOf(error);
    this.group.deps.log.warn({ ...this.#logFields, err: error }, "failed, retrying");
  }

  get #logFields() {
    return { component: this.group.component, job: this.name };
  }

  #run(work: () => unknown): Promise<boolean> {
    if (this.#wake.signal.aborted) this.#wake = new AbortController();
    this.#dueInMs = Number.POSITIVE_INFINITY;
    return this.attempt(work);
  }

  async #sleep(schedule: JobSchedule | undefined): Promise<void> {
    const { deps, signal } = this.group;
    if (signal.aborted || this.#wake.signal.aborted) return;
    const wake = () => this.wake();
    signal.addEventListener("abort", wake);
    const ms = schedule ? Math.min(this.#delayMs(schedule), this.#dueInMs) : this.#dueInMs;
    if (ms === Number.POSITIVE_INFINITY) await once(this.#wake.signal, "abort");
    else await deps.clock.sleep(ms, this.#wake.signal).catch(() => {}); // woken
    signal.removeEventListener("abort", wake);
  }

  /** Jitter shortens the backoff by up to half, so nodes that lose a manager don't retry in lockstep. */
  #delayMs({ delayMs, maxDelayMs: max = Math.max(delayMs, maxDelayMs) }: JobSchedule): number {
    if (this.#failures === 0) return delayMs;
    const [jitter = 0] = this.group.deps.random.bytes(1);
    return Math.min(max, delayMs * 2 ** (this.#failures - 1)) * (1 - jitter / 512);
  }
}
