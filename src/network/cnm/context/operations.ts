import { type Clock, WeftError } from "../../../core/index.ts";

/** Controller operation names, used as metric labels. */
const verbs = [
  "network create",
  "network delete",
  "networks ensure",
  "endpoint create",
  "endpoint delete",
  "endpoint join",
  "endpoint leave",
  "sandbox create",
  "sandbox delete",
  "sandbox connect",
  "drift",
  "repair",
  "backup",
  "dry run",
  "app records",
] as const;

export type Verb = (typeof verbs)[number];

/** Tracks in-flight operations. No new ones can start after {@link end}. */
export class Operations {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #running = new Set<Promise<unknown>>();
  readonly #counters = new Map<Verb, DurationCounter>();
  readonly #onDone: () => void;
  #ended = false;

  /** `onDone` is called after each operation. */
  constructor(clock: Pick<Clock, "monotonic">, onDone = () => {}) {
    this.#clock = clock;
    this.#onDone = onDone;
  }

  /** Counts and durations per operation. Operations that never ran are omitted. */
  get stats(): Readonly<Partial<Record<Verb, Durations>>> {
    return Object.fromEntries([...this.#counters].map(([verb, counter]) => [verb, counter.stats]));
  }

  get running(): number {
    return this.#running.size;
  }

  /** Runs `work`, recording metrics if `verb` is given. Throws CONTROLLER_CLOSED after {@link end}. */
  async run<T>(work: () => Promise<T>, verb?: Verb): Promise<T> {
    if (this.#ended) throw new WeftError("CONTROLLER_CLOSED", "the controller is closed");
    const running = verb === undefined ? work() : this.#counted(work, verb);
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
      this.#onDone();
    }
  }

  /** Stops accepting operations and waits for in-flight ones to finish. */
  async end(): Promise<void> {
    this.#ended = true;
    await Promise.allSettled(this.#running); // their callers get the errors
  }

  async #counted<T>(work: () => Promise<T>, verb: Verb): Promise<T> {
    const start = this.#clock.monotonic();
    let failed = true;
    try {
      const result = await work();
      failed = false;
      return result;
    } finally {
      let counter = this.#counters.get(verb);
      if (counter === undefined) {
        counter = new DurationCounter();
        this.#counters.set(verb, counter);
      }
      counter.add(this.#clock.monotonic() - start, failed);
    }
  }
}

/** Runs background jobs that outlive the request that started them. */
export class Background {
  readonly #running = new Map<string, Promise<unknown>>();
  readonly #failures = new Map<string, unknown>();
  readonly #onFailure: (key: string, error: unknown) => void;
  readonly #onDone: () => void;

  /** `onDone` is called after each job. */
  constructor(onFailure: (key: string, error: unknown) => void, onDone = () => {}) {
    this.#onDone = onDone;
    this.#onFailure = onFailure;
  }

  /** Queues `work` behind earlier jobs with the same key. Errors go to `onFailure`. */
  start(key: string, work: () => Promise<void>): void {
    const previous = this.#running.get(key) ?? Promise.resolve();
    const running: Promise<unknown> = previous
      .then(() => {
        this.#failures.delete(key);
        return work();
      })
      .catch((error: unknown) => {
        this.#failures.set(key, error);
        this.#onFailure(key, error);
      })
      .finally(() => {
        if (this.#running.get(key) === running) this.#running.delete(key);
        this.#onDone();
      });
    this.#running.set(key, running);
  }

  /** Whether a job with this key is running or queued. */
  has(key: string): boolean {
    return this.#running.has(key);
  }

  /** Returns the error from the last job with this key, or undefined if it succeeded. */
  failureOf(key: string): unknown {
    return this.#failures.get(key);
  }

  /** Resolves when all jobs with this key have finished, successfully or not. */
  async settled(key: string): Promise<void> {
    await this.#running.get(key);
  }

  /** The number of keys with pending jobs. */
  get size(): number {
    return this.#running.size;
  }

  /** Waits for the current jobs, but not for any started later. */
  async current(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  /** Resolves when no jobs are left. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running.values());
  }
}

/** Totals for one kind of operation. All counters are monotonic. */
export interface Durations {
  readonly count: number;
  /** The number of operations that failed. */
  readonly failures: number;
  /** The sum of all durations, in ms. */
  readonly totalMs: number;
}

export class DurationCounter {
  #count = 0;
  #failures = 0;
  #totalMs = 0;

  add(ms: number, failed: boolean): void {
    this.#count++;
    if (failed) this.#failures++;
    this.#totalMs += ms;
  }

  get stats(): Durations {
    return { count: this.#count, failures: this.#failures, totalMs: this.#totalMs };
  }
}
