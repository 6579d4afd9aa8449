import { setTimeout as delay } from "node:timers/promises";

/** A source of time, injected so that tests can control it. All values are in ms. */
export interface Clock {
  /** Returns the wall-clock time in whole milliseconds since the Unix epoch. */
  now(): number;
  /** Returns the time since an arbitrary start. It never jumps; use it to measure durations. */
  monotonic(): number;
  /** Resolves after `ms`. Rejects with the signal's reason if the signal is aborted first. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  sleep,
};

async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  try {
    // A deadline may already have passed, and Node warns about negative delays.
    await delay(Math.max(0, ms), undefined, signal === undefined ? {} : { signal });
  } catch (error) {
    throw signal?.aborted ? signal.reason : error; // Node wraps the reason in an AbortError
  }
}

const gridMs = 500;

/**
 * Returns a clock for periodic jobs that lets them share wakeups, as the kernel's round_jiffies() does. A sleep
 * for a multiple of half a second ends at the nearest such point in time. Other sleeps are exact.
 */
export function coalescing(clock: Clock): Pick<Clock, "sleep"> {
  return {
    sleep(ms, signal) {
      const now = clock.monotonic();
      const isPeriod = ms > 0 && ms % gridMs === 0;
      return clock.sleep(isPeriod ? Math.round((now + ms) / gridMs) * gridMs - now : ms, signal);
    },
  };
}

/** Polls until `condition` is true. Returns false on timeout, and rejects if `signal` is aborted. */
export async function waitUntil(
  clock: Clock,
  {
    timeoutMs,
    intervalMs,
    signal,
  }: { readonly timeoutMs: number; readonly intervalMs: number; readonly signal?: AbortSignal },
  condition: () => boolean | Promise<boolean>,
): Promise<boolean> {
  const deadline = clock.monotonic() + timeoutMs;
  while (!(await condition())) {
    if (clock.monotonic() >= deadline) return false;
    await clock.sleep(intervalMs, signal);
  }
  return true;
}

/** Node's maximum timer delay. Longer timers fire immediately. */
export const maxTimerMs = 2 ** 31 - 1;

/** Resolves with the result of `work`, or with undefined after `ms`. Does not cancel `work`. */
export function within<T>(clock: Pick<Clock, "sleep">, ms: number, work: Promise<T>): Promise<T | undefined> {
  const done = new AbortController();
  return Promise.race([work, clock.sleep(ms, done.signal).then(() => undefined)]).finally(() => done.abort());
}

/** Awaits `work`, but rejects with `signal.reason` on abort. Does not cancel `work`. */
export function unlessAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** A source of random bytes, injected so that tests are repeatable. */
export interface Random {
  bytes(length: number): Uint8Array;
}

/** The system's cryptographically secure random source. */
export const systemRandom: Random = {
  bytes: (length) => {
    // Loaded lazily, because the CLI needs no random bytes and should start quickly.
    if (spareBytes.length < length)
      spareBytes = process.getBuiltinModule("node:crypto").randomBytes(Math.max(length, 4096));
    const bytes = Buffer.copyBytesFrom(spareBytes, 0, length);
    spareBytes = spareBytes.fill(0, 0, length).subarray(length); // wipe possible key material
    return bytes;
  },
};

/** Random bytes are fetched in bulk, because per-call overhead dominates for small requests. */
let spareBytes: Uint8Array = new Uint8Array(0);
