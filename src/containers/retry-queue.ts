import { type Clock, type Id, type KeyedLock, shortId } from "../core/index.ts";

/** The pause before the second attempt, in ms. Each further pause is twice as long. */
const firstPauseMs = 100;
const longestPauseMs = 10_000;

/** The parts that a {@link RetryQueue} uses. */
export interface RetryQueueInit {
  readonly clock: Pick<Clock, "sleep">;
  /** Held for every operation on a container, by the container's id. */
  readonly lock: KeyedLock;
  /** The work to do for a container. It may run more often than necessary. */
  readonly work: (id: Id) => Promise<void>;
  /** Called for the first failure of a container's work, but not for further ones. */
  readonly onError: (what: string, error: unknown) => void;
}

/**
 * Does work that must succeed in the end, such as recording the end of a command. After a failure, such as a full disk,
 * tries again until it succeeds, with growing pauses.
 */
export class RetryQueue {
  readonly #init: RetryQueueInit;
  /** The containers that wait for another attempt. Aborting ends the pause. */
  readonly #pauses = new Map<Id, AbortController>();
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
      if (this.#closed || this.#pauses.has(id)) return;
      this.#init.onError(`record the state of sandbox ${shortId(id)}, which is tried again`, error);
      void this.#retry(id);
    }
  }

  /** Makes a last attempt for all waiting containers, and stops. */
  async close(): Promise<void> {
    this.#closed = true;
    const left = [...this.#pauses.keys()];
    for (const id of left) this.#forget(id);
    await Promise.allSettled(left.map((id) => this.#init.lock.run(id, () => this.#init.work(id))));
  }

  async #retry(id: Id): Promise<void> {
    const { clock, lock } = this.#init;
    const pause = new AbortController();
    this.#pauses.set(id, pause);
    for (let ms = firstPauseMs; ; ms = Math.min(2 * ms, longestPauseMs)) {
      await clock.sleep(ms, pause.signal).catch(() => {}); // aborted
      await lock.run(id, () => this.#tryAgain(id, pause)).catch(() => {}); // reported after the first attempt
      if (this.#pauses.get(id) !== pause) return;
    }
  }

  /** Does nothing if another attempt has succeeded in the meantime. */
  async #tryAgain(id: Id, pause: AbortController): Promise<void> {
    if (this.#pauses.get(id) !== pause) return;
    await this.#init.work(id);
    this.#pauses.delete(id);
  }

  #forget(id: Id): void {
    this.#pauses.get(id)?.abort();
    this.#pauses.delete(id);
  }
}
