import { setMaxListeners } from "node:events";
import type { Clock, Random } from "./clock.ts";
import { messageOf } from "./errors.ts";

/** What all jobs of a daemon share. */
export interface JobParts {
  readonly clock: Pick<Clock, "sleep">;
  readonly random: Random;
  /** The part of a pino logger that jobs use. */
  readonly log: Readonly<Record<"info" | "warn", (fields: object, message: string) => void>>;
}

/** A job whose last run has failed. */
export interface FailingJob {
  /** The part of weft that has the job, such as `cluster`. */
  readonly component: string;
  readonly name: string;
  readonly error: unknown;
}

/** The pauses of a job, in ms. */
export interface Pace {
  /** The pause after a run. Each further failure in a row doubles it. */
  readonly pauseMs: number;
  /** The limit of that growth. Default: 4000, or `pauseMs` if that is longer. */
  readonly longestPauseMs?: number;
}

/** With this pause, in ms, a cause that has gone is noticed before a node's heartbeat timeout ends. */
const longestPauseMs = 4000;

/**
 * Runs all work that goes on in the background and that may fail for a while. A failure is logged once, listed by `weft doctor` and
 * the metrics, and tried again after growing pauses. A group of jobs ends together.
 */
export class Jobs {
  readonly parts: JobParts;
  readonly component: string;
  /** After it has fired, no run of this group begins and no failure counts. */
  readonly signal: AbortSignal;
  /** All groups of a daemon share this set. */
  readonly #failing: Set<Job>;

  /** A daemon creates one runner. The other arguments are for {@link group}. */
  constructor(
    parts: JobParts,
    component = "daemon",
    signal: AbortSignal = new AbortController().signal,
    failing = new Set<Job>(),
  ) {
    this.parts = parts;
    this.component = component;
    this.signal = signal;
    this.#failing = failing;
  }

  /** Returns a group of jobs that ends when `signal` fires. The caller has to end it, also when this group ends. */
  group(signal: AbortSignal, component = this.component): Jobs {
    setMaxListeners(0, signal); // each pause listens
    const forget = () => {
      for (const job of this.#failing) if (job.group.signal === signal) this.#failing.delete(job);
    };
    signal.addEventListener("abort", forget, { once: true });
    return new Jobs(this.parts, component, signal, this.#failing);
  }

  /**
   * Returns a job that does not run yet. `name` is only for people. While the job `cause` fails, the failure of this job is no news,
   * and is neither logged nor listed.
   */
  add(name: string, { cause }: { readonly cause?: Job } = {}): Job {
    return new Job(this, name, cause, this.#failing);
  }

  /** Returns the jobs of all groups whose last run has failed. */
  failing(): readonly FailingJob[] {
    return [...this.#failing]
      .filter(({ cause }) => cause?.failure === undefined)
      .map(({ group, name, failure }) => ({ component: group.component, name, error: failure }));
  }
}

/** One piece of work in the background; see {@link Jobs}. No method rejects. */
export class Job {
  readonly group: Jobs;
  readonly name: string;
  readonly cause: Job | undefined;
  readonly #failing: Set<Job>;
  #failure: unknown;
  /** How many runs in a row have failed. */
  #failures = 0;
  #loggedReason: string | undefined;
  /** Ends the current pause, or the next one if the job runs. */
  #wake = new AbortController();
  /** The limit of the next pause, in ms. */
  #dueInMs = Number.POSITIVE_INFINITY;

  constructor(group: Jobs, name: string, cause: Job | undefined, failing: Set<Job>) {
    this.group = group;
    this.name = name;
    this.cause = cause;
    this.#failing = failing;
  }

  /** The error of the last run. Undefined if that run has succeeded. */
  get failure(): unknown {
    return this.#failure;
  }

  /** Runs `work` once. Returns whether it has succeeded. */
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

  /** Runs `work` until it succeeds once, or until the group ends. */
  async retry(pace: Pace, work: () => unknown): Promise<void> {
    while (!this.group.signal.aborted && !(await this.#run(work))) await this.#pause(pace);
  }

  /** Runs `work` again and again, until the group ends. */
  async repeat(pace: Pace, work: () => unknown): Promise<void> {
    while (!this.group.signal.aborted) {
      await this.#run(work);
      await this.#pause(pace);
    }
  }

  /** Lets the next run begin at once. Calls during a run share the next run. */
  wake(): void {
    this.#wake.abort();
  }

  /** Limits the pause after the current run, in ms. */
  runAgainIn(ms: number): void {
    this.#dueInMs = Math.max(0, ms);
  }

  /** Forgets the last failure. A long run, such as a stream, calls this method after its first progress. */
  succeed(): void {
    if (this.#loggedReason !== undefined) this.group.parts.log.info(this.#logFields, "works again");
    this.#failure = undefined;
    this.#failures = 0;
    this.#loggedReason = undefined;
    this.#failing.delete(this);
  }

  /** Notes a failure, and logs it unless its reason is the same as the last time. */
  fail(error: unknown): void {
    if (this.group.signal.aborted) return;
    this.#failure = error ?? new Error("no reason was given");
    this.#failures++;
    this.#failing.add(this);
    if (messageOf(error) === this.#loggedReason || this.cause?.failure !== undefined) return;
    this.#loggedReason = messageOf(error);
    this.group.parts.log.warn({ ...this.#logFields, err: error }, "failed: trying again");
  }

  get #logFields() {
    return { component: this.group.component, job: this.name };
  }

  #run(work: () => unknown): Promise<boolean> {
    if (this.#wake.signal.aborted) this.#wake = new AbortController();
    this.#dueInMs = Number.POSITIVE_INFINITY;
    return this.attempt(work);
  }

  async #pause(pace: Pace): Promise<void> {
    const { parts, signal } = this.group;
    if (signal.aborted || this.#wake.signal.aborted) return;
    const wake = () => this.wake();
    signal.addEventListener("abort", wake);
    await parts.clock.sleep(Math.min(this.#pauseMs(pace), this.#dueInMs), this.#wake.signal).catch(() => {}); // woken
    signal.removeEventListener("abort", wake);
  }

  /** After a failure, chance takes up to half of the pause away. So nodes that have lost a manager together do not return together. */
  #pauseMs({ pauseMs, longestPauseMs: longest = Math.max(pauseMs, longestPauseMs) }: Pace): number {
    if (this.#failures === 0) return pauseMs;
    const [chance = 0] = this.group.parts.random.bytes(1);
    return Math.min(longest, pauseMs * 2 ** (this.#failures - 1)) * (1 - chance / 512);
  }
}
