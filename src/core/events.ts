import { unlessAborted } from "./clock.ts";

/** Removes a listener. May be called more than once. */
export type Unsubscribe = () => void;

/**
 * A typed source of events. Listeners are called synchronously, in the order in which they subscribed. An error of a
 * listener goes to `onError`, and the other listeners are still called.
 */
export class Events<T> {
  readonly #listeners = new Set<(event: T) => void>();
  readonly #onError: (error: unknown) => void;

  constructor(onError: (error: unknown) => void = rethrowLater) {
    this.#onError = onError;
  }

  /** Calls `listener` for each event from now on. */
  subscribe(listener: (event: T) => void): Unsubscribe {
    // The wrapper makes two subscriptions of the same function distinct.
    const own = (event: T) => listener(event);
    this.#listeners.add(own);
    return () => this.#listeners.delete(own);
  }

  /** Resolves with the next event. Rejects if `signal` fires first. */
  next(signal: AbortSignal): Promise<T> {
    let unsubscribe: Unsubscribe = () => {};
    const event = new Promise<T>((resolve) => {
      unsubscribe = this.subscribe(resolve);
    });
    return unlessAborted(signal, event).finally(unsubscribe);
  }

  /** Calls every listener. */
  emit(event: T): void {
    for (const listener of [...this.#listeners]) {
      try {
        listener(event);
      } catch (error) {
        this.#onError(error);
      }
    }
  }
}

function rethrowLater(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
