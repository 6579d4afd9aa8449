import { unlessAborted } from "./clock.ts";

/** Removes a listener. May be called more than once. */
export type Unsubscribe = () => void;

/**
 * A typed event emitter. Listeners are called synchronously in subscription order. If one throws, the error
 * goes to `onError` and the remaining listeners still run.
 */
export class Events<T> {
  readonly #listeners = new Set<(event: T) => void>();
  readonly #onError: (error: unknown) => void;

  constructor(onError: (error: unknown) => void = rethrowLater) {
    this.#onError = onError;
  }

  /** Calls `listener` for every subsequent event. */
  subscribe(listener: (event: T) => void): Unsubscribe {
    // The wrapper makes two subscriptions of the same function distinct.
    const wrapper = (event: T) => listener(event);
    this.#listeners.add(wrapper);
    return () => this.#listeners.delete(wrapper);
  }

  /** Resolves with the next event, or rejects if `signal` is aborted first. */
  next(signal: AbortSignal): Promise<T> {
    let unsubscribe: Unsubscribe = () => {};
    const event = new Promise<T>((resolve) => {
      unsubscribe = this.subscribe(resolve);
    });
    return unlessAborted(signal, event).finally(unsubscribe);
  }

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
