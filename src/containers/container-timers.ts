import type { Clock, Id } from "../core/index.ts";

/** Runs one delayed task for each container. A new task replaces the pending one. */
export class ContainerTimers {
  readonly #clock: Pick<Clock, "sleep">;
  readonly #onError: (error: unknown) => void;
  readonly #pending = new Map<Id, AbortController>();
  #closed = false;

  /** `onError` gets the errors of tasks. */
  constructor(clock: Pick<Clock, "sleep">, onError: (error: unknown) => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  /** Returns true if the container has a pending task. */
  has(id: Id): boolean {
    return this.#pending.has(id);
  }

  /** Runs `work` after `delayMs`, in ms. Replaces the container's pending task. Does nothing after {@link close}. */
  set(id: Id, delayMs: number, work: () => Promise<void>): void {
    this.cancel(id);
    if (this.#closed) return;
    const pending = new AbortController();
    this.#pending.set(id, pending);
    this.#clock.sleep(delayMs, pending.signal).then(
      async () => {
        if (this.#pending.get(id) === pending) this.#pending.delete(id);
        await work().catch(this.#onError);
      },
      () => {}, // cancelled
    );
  }

  cancel(id: Id): void {
    this.#pending.get(id)?.abort();
    this.#pending.delete(id);
  }

  /** Accepts no more tasks. Pending tasks still run. */
  close(): void {
    this.#closed = true;
  }

  /** Cancels all pending tasks. */
  cancelAll(): void {
    for (const id of [...this.#pending.keys()]) this.cancel(id);
  }
}
