import type { Clock } from "../../../core/index.ts";
import type {
  Effect,
  EffectResult,
  FoundObject,
  Kernel,
  KernelQuery,
  Operation,
  OpResult,
} from "../../../linux/kernel/index.ts";
import { DurationCounter, type Durations } from "../context/operations.ts";

/** Monotonic counters of kernel requests. */
export interface KernelStats {
  /** Durations of batched kernel writes. A batch counts as failed if any change in it was rejected. */
  readonly batches: Durations;
  /** Total changes across all batches. */
  readonly changes: number;
  /** Changes rejected by the kernel. */
  readonly rejected: number;
  /** Reads of kernel state. */
  readonly reads: Durations;
  /** Side effects, such as address announcements and conntrack flushes. */
  readonly effects: number;
}

/** Wraps a Kernel and counts the requests made to it. */
export class CountedKernel implements Kernel {
  readonly #kernel: Kernel;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #batches = new DurationCounter();
  readonly #reads = new DurationCounter();
  #changes = 0;
  #rejected = 0;
  #effects = 0;

  constructor(kernel: Kernel, clock: Pick<Clock, "monotonic">) {
    this.#kernel = kernel;
    this.#clock = clock;
  }

  get stats(): KernelStats {
    return {
      batches: this.#batches.stats,
      changes: this.#changes,
      rejected: this.#rejected,
      reads: this.#reads.stats,
      effects: this.#effects,
    };
  }

  read(query: KernelQuery): Promise<readonly FoundObject[]> {
    return this.#timed(this.#reads, () => this.#kernel.read(query));
  }

  apply(operations: readonly Operation[]): Promise<readonly OpResult[]> {
    this.#changes += operations.length;
    const succeeded = (outcomes: readonly OpResult[]) => {
      const rejected = outcomes.filter((outcome) => outcome !== undefined && outcome !== "skipped").length;
      this.#rejected += rejected;
      return rejected === 0;
    };
    return this.#timed(this.#batches, () => this.#kernel.apply(operations), succeeded);
  }

  run(effects: readonly Effect[]): Promise<readonly EffectResult[]> {
    this.#effects += effects.length;
    return this.#kernel.run(effects);
  }

  close(): void {
    this.#kernel.close();
  }

  async #timed<T>(
    counter: DurationCounter,
    work: () => Promise<T>,
    succeeded: (result: T) => boolean = () => true,
  ): Promise<T> {
    const start = this.#clock.monotonic();
    let ok = false;
    try {
      const result = await work();
      ok = succeeded(result);
      return result;
    } finally {
      counter.add(this.#clock.monotonic() - start, !ok);
    }
  }
}
