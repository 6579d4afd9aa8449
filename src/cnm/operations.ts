import { type Clock, WeftError } from "../core/index.ts";

/** The operations that callers can ask for, by their names in the metrics. */
export const verbs = [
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
  "twin",
  "own records",
] as const;

/** The name of an operation. */
export type Verb = (typeof verbs)[number];

/** The operations that are running. After {@link end}, no new one starts. */
export class Operations {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #running = new Set<Promise<unknown>>();
  readonly #counters = new Map<Verb, DurationCounter>();
  #ended = false;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** How often each operation ran, and how long it took. Operations that never ran are left out. */
  get figures(): Readonly<Partial<Record<Verb, Durations>>> {
    return Object.fromEntries([...this.#counters].map(([verb, counter]) => [verb, counter.figures]));
  }

  /** The number of operations that are running. */
  get running(): number {
    return this.#running.size;
  }

  /** Runs `work`, and counts it if it has a verb. Throws CONTROLLER_CLOSED after {@link end}. */
  async run<T>(work: () => Promise<T>, verb?: Verb): Promise<T> {
    if (this.#ended) throw new WeftError("CONTROLLER_CLOSED", "the controller is closed");
    const running = verb === undefined ? work() : this.#counted(work, verb);
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }

  /** Refuses new operations, and resolves when all running ones have ended. */
  async end(): Promise<void> {
    this.#ended = true;
    await Promise.allSettled(this.#running); // their callers get the errors
  }

  async #counted<T>(work: () => Promise<T>, verb: Verb): Promise<T> {
    const began = this.#clock.monotonic();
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
      counter.add(this.#clock.monotonic() - began, failed);
    }
  }
}

/** Runs work that continues after the caller has its answer. */
export class Background {
  readonly #running = new Map<string, Promise<unknown>>();
  readonly #failures = new Map<string, unknown>();
  readonly #onFailure: (key: string, error: unknown) => void;

  constructor(onFailure: (key: string, error: unknown) => void) {
    this.#onFailure = onFailure;
  }

  /** Runs `work` after the earlier work with the same key. A failure is passed to `onFailure`. */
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
      });
    this.#running.set(key, running);
  }

  /** Whether work with this key is running or waiting. */
  has(key: string): boolean {
    return this.#running.has(key);
  }

  /** Returns the error of the last work with this key, or undefined if it succeeded. */
  failureOf(key: string): unknown {
    return this.#failures.get(key);
  }

  /** Resolves when all work with this key has ended, whether or not it failed. */
  async settled(key: string): Promise<void> {
    await this.#running.get(key);
  }

  /** The number of keys with work. */
  get size(): number {
    return this.#running.size;
  }

  /** Whether any work is running. */
  get busy(): boolean {
    return this.#running.size > 0;
  }

  /** Resolves when the work that is running now has ended. Does not wait for work that starts later. */
  async current(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  /** Resolves when no work is running any more. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running.values());
  }
}

/** Upper bounds of the histogram's buckets, in ms. One more bucket counts the durations above the last bound. */
export const durationBounds: readonly number[] = [
  1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000,
];

/** A histogram of durations. Its counters never decrease. */
export interface Durations {
  readonly count: number;
  /** How many of them failed. */
  readonly failures: number;
  /** The sum of all durations, in ms. */
  readonly totalMs: number;
  /**
   * The number of durations in each bucket. A duration counts only in the first bucket whose bound it does not exceed;
   * see {@link durationBounds}.
   */
  readonly classes: readonly number[];
}

/** Counts {@link Durations}. */
export class DurationCounter {
  #count = 0;
  #failures = 0;
  #totalMs = 0;
  readonly #classes = new Array<number>(durationBounds.length + 1).fill(0);

  add(ms: number, failed: boolean): void {
    this.#count++;
    if (failed) this.#failures++;
    this.#totalMs += ms;
    let place = 0;
    for (const bound of durationBounds) {
      if (ms <= bound) break;
      place++;
    }
    this.#classes[place] = (this.#classes[place] ?? 0) + 1;
  }

  get figures(): Durations {
    const classes = [...this.#classes];
    return { count: this.#count, failures: this.#failures, totalMs: this.#totalMs, classes };
  }
}
