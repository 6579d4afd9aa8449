import type { Clock, Id } from "../core/index.ts";

/** Keeps at most one delayed task per container. A new task replaces the pending one. */
export class ContainerTimers {
  readonly #clock: Pick<Clock, "sleep">;
  readonly #onError: (error: unknown) => void;
  readonly #pending = new Map<Id, AbortController>();
  #closed = false;

  /** `onError` receives errors thrown by tasks. */
  constructor(clock: Pick<Clock, "sleep">, onError: (error: unknown) => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  has(id: Id): boolean {
    return this.#pending.has(id);
  }

  /** Runs `work` after `delayMs`, replacing any pending task. A no-op after {@link close}. */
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
      () => {}, // canceled
    );
  }

  cancel(id: Id): void {
    this.#pending.get(id)?.abort();
    this.#pending.delete(id);
  }

  /** Stops accepting tasks. Pending tasks still run. */
  close(): void {
    this.#closed = true;
  }

  cancelAll(): void {
    for (const id of [...this.#pending.keys()]) this.cancel(id);
  }
}
