import type { Random } from "../../core/index.ts";

/** A gossip node's clock, RNG and logger. Tests inject a virtual clock to simulate thousands of nodes. */
export interface GossipEnv {
  readonly timers: Timers;
  /** Used for choices such as gossip targets, never for key material. */
  readonly random: Random;
  readonly log: { warn(fields: object, message: string): void };
  /** Returns Unix time in ms. It only seeds version numbers, so it doesn't have to be correct. */
  readonly wallClock: () => number;
}

/** Clock and timers. All times are in ms. */
export interface Timers {
  /** Returns the time since an arbitrary origin. Unlike the system clock, it never jumps. */
  monotonic(): number;
  /** Runs `task` once after `delay` ms. Returns an idempotent cancel function. */
  after(delay: number, task: () => void): () => void;
}

/** Timers backed by the real clock. A pending timer keeps the process alive. */
export const systemTimers: Timers = {
  monotonic: () => performance.now(),
  after(delay, task) {
    const timer = setTimeout(task, Math.max(0, delay)); // Node warns about negative delays
    return () => clearTimeout(timer);
  },
};
