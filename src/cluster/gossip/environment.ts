import type { Random } from "../../core/index.ts";

/** A gossip node's clock, RNG and logger. Tests inject a virtual clock to simulate thousands of nodes. */
export interface GossipEnv {
  readonly timers: Timers;
  /** Used for choices such as gossip targets, never for key material. */
  readonly random: Random;
  readonly log: GossipLog;
  /**
   * Returns Unix time in ms, from which NetworkDB derives its maximum Lamport time. Defaults to the monotonic
   * clock, which works when all nodes share the same timers.
   */
  readonly wallClock?: () => number;
}

/** Clock and timers. All times are in ms. */
export interface Timers {
  /** Returns the time since an arbitrary origin. Unlike the system clock, it never jumps. */
  monotonic(): number;
  /** Runs `task` once after `delay` ms. Returns an idempotent cancel function. */
  after(delay: number, task: () => void): () => void;
}

export interface GossipLog {
  warn(message: string, details: Readonly<Record<string, string | number>>): void;
  info(message: string, details: Readonly<Record<string, string | number>>): void;
}

/** Timers backed by the real clock. A pending timer keeps the process alive. */
export const systemTimers: Timers = {
  monotonic: () => performance.now(),
  after(delay, task) {
    const timer = setTimeout(task, Math.max(0, delay)); // Node warns about negative delays
    return () => clearTimeout(timer);
  },
};
