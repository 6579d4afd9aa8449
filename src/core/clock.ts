import { setTimeout as delay } from "node:timers/promises";

/** A source of time, injected so that tests can control it. All values are in ms. */
export interface Clock {
  /** Returns the wall-clock time since 1970-01-01T00:00:00Z, without fractions. */
  now(): number;
  /** Returns the time since an arbitrary start. It never jumps; use it to measure durations. */
  monotonic(): number;
  /** Resolves after `ms`. Rejects with the signal's reason if the signal is aborted first. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

/** The clock of the machine. */
export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  sleep,
};

async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  try {
    await delay(ms, undefined, signal === undefined ? {} : { signal });
  } catch (error) {
    throw signal?.aborted ? signal.reason : error; // Node wraps the reason in an error of its own
  }
}

/** Waits for a condition that no event announces. Returns false if it is still not true after `withinMs`. Rejects when `signal` fires. */
export async function waitUntil(
  clock: Clock,
  {
    withinMs,
    everyMs,
    signal,
  }: { readonly withinMs: number; readonly everyMs: number; readonly signal?: AbortSignal },
  condition: () => boolean | Promise<boolean>,
): Promise<boolean> {
  const end = clock.monotonic() + withinMs;
  while (!(await condition())) {
    if (clock.monotonic() >= end) return false;
    await clock.sleep(everyMs, signal);
  }
  return true;
}

/** Resolves with the result of `work`, or with undefined after `ms`. The work goes on then. */
export function within<T>(clock: Clock, ms: number, work: Promise<T>): Promise<T | undefined> {
  const done = new AbortController();
  return Promise.race([work, clock.sleep(ms, done.signal).then(() => undefined)]).finally(() => done.abort());
}

/** Resolves with the result of `work`, or rejects with the reason of `signal` as soon as it fires. The work goes on then. */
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
  /** Returns `length` random bytes. */
  bytes(length: number): Uint8Array;
}

/** The machine's cryptographically secure random bytes. */
export const systemRandom: Random = {
  bytes: (length) => {
    // Loaded on first use, because the command line needs no random bytes and should start quickly.
    if (spareBytes.length < length)
      spareBytes = process.getBuiltinModule("node:crypto").randomBytes(Math.max(length, 4096));
    const bytes = Buffer.copyBytesFrom(spareBytes, 0, length);
    spareBytes = spareBytes.fill(0, 0, length).subarray(length); // the bytes may become a key
    return bytes;
  },
};

/** A call of OpenSSL takes as long for one id as for a hundred. */
let spareBytes: Uint8Array = new Uint8Array(0);
