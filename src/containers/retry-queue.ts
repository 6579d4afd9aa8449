import { type Id, type Jobs, type KeyedLock, shortId } from "../core/index.ts";

export interface RetryQueueInit {
  readonly jobs: Jobs;
  /** Per-container lock, keyed by ID and held for every operation. */
  readonly lock: KeyedLock;
  /** The work to do for a container. Must be idempotent. */
  readonly work: (id: Id) => Promise<void>;
}

/**
 * Runs work that must eventually succeed, such as recording a container's exit. After a failure, for example
 * on a full disk, a background job keeps retrying.
 */
export class RetryQueue {
  readonly #init: RetryQueueInit;
  /** Containers with a pending retry, each with a controller that cancels the retry. */
  readonly #retries = new Map<Id, AbortController>();
  #closed = false;

  constructor(init: RetryQueueInit) {
    this.#init = init;
  }

  /** Tries the work once, then retries in the background if it failed. Requires the container's lock. */
  async run(id: Id): Promise<void> {
    try {
      await this.#init.work(id);
      this.#forget(id);
    } catch (error) {
      if (!this.#closed && !this.#retries.has(id)) void this.#retry(id, error);
    }
  }

  /** Makes one last attempt for every pending container and stops retrying. */
  async close(): Promise<void> {
    this.#closed = true;
    const pending = [...this.#retries.keys()];
    for (const id of pending) this.#forget(id);
    await Promise.allSettled(pending.map((id) => this.#init.lock.run(id, () => this.#init.work(id))));
  }

  #retry(id: Id, error: unknown): Promise<void> {
    const { jobs, lock, work } = this.#init;
    const stop = new AbortController();
    this.#retries.set(id, stop);
    const job = jobs.group(stop.signal, "containers").add(`save state for container ${shortId(id)}`);
    job.fail(error);
    return job.retry({ delayMs: 50, maxDelayMs: 10_000 }, () =>
      lock.run(id, async () => {
        if (stop.signal.aborted) return; // another attempt already succeeded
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
