import { type Id, type Jobs, type KeyedLock, shortId } from "../core/index.ts";

/** The parts that a {@link RetryQueue} uses. */
export interface RetryQueueInit {
  readonly jobs: Jobs;
  /** Held for every operation on a container, by the container's id. */
  readonly lock: KeyedLock;
  /** The work to do for a container. It may run more often than necessary. */
  readonly work: (id: Id) => Promise<void>;
}

/**
 * Does work that must succeed in the end, such as recording the end of a command. After a failure, such as a full disk,
 * a job tries again until it succeeds.
 */
export class RetryQueue {
  readonly #init: RetryQueueInit;
  /** The containers that wait for another attempt. Aborting ends the job. */
  readonly #retries = new Map<Id, AbortController>();
  #closed = false;

  constructor(init: RetryQueueInit) {
    this.#init = init;
  }

  /**
   * Does the work for a container. The caller holds the container's lock. Resolves after the first attempt, even if it
   * failed.
   */
  async run(id: Id): Promise<void> {
    try {
      await this.#init.work(id);
      this.#forget(id);
    } catch (error) {
      if (!this.#closed && !this.#retries.has(id)) void this.#retry(id, error);
    }
  }

  /** Makes a last attempt for all waiting containers, and stops. */
  async close(): Promise<void> {
    this.#closed = true;
    const left = [...this.#retries.keys()];
    for (const id of left) this.#forget(id);
    await Promise.allSettled(left.map((id) => this.#init.lock.run(id, () => this.#init.work(id))));
  }

  #retry(id: Id, error: unknown): Promise<void> {
    const { jobs, lock, work } = this.#init;
    const stop = new AbortController();
    this.#retries.set(id, stop);
    const job = jobs.group(stop.signal, "containers").add(`record the state of sandbox ${shortId(id)}`);
    job.fail(error);
    return job.retry({ pauseMs: 50, longestPauseMs: 10_000 }, () =>
      lock.run(id, async () => {
        if (stop.signal.aborted) return; // another attempt has succeeded meanwhile
        await work(id);
        this.#forget(id);
      }),
    );
  }

  #forget(id: Id): void {
    this.#retries.get(id)?.abort();
    this.#retries.delete(id);
  }
}
