import type { Random } from "../core/index.ts";

/**
 * Clock, random numbers and log of a gossip node. Tests inject a virtual clock, on which thousands of nodes can run.
 */
export interface Environment {
  readonly timers: Timers;
  /** Chooses, for example, the members that receive a message. Never used for keys. */
  readonly random: Random;
  readonly log: GossipLog;
  /**
   * Returns the ms since 1970. The network database derives its highest Lamport time from it. Without it, the monotonic
   * clock serves, which suits nodes that share their timers.
   */
  readonly wallClock?: () => number;
}

/** Clock and timers. All times are in ms. */
export interface Timers {
  /** Returns the time since an arbitrary start. It never jumps, unlike the system clock. */
  monotonic(): number;
  /** Runs `task` once, after `delay` ms. Returns a function that cancels the timer and may be called more than once. */
  after(delay: number, task: () => void): () => void;
}

/** Log for the operator of a node. */
export interface GossipLog {
  warn(message: string, details: Readonly<Record<string, string | number>>): void;
  info(message: string, details: Readonly<Record<string, string | number>>): void;
}

/** Timers on the machine's own clock. A pending timer keeps the process alive. */
export const systemTimers: Timers = {
  monotonic: () => performance.now(),
  after(delay, task) {
    const timer = setTimeout(task, delay);
    return () => clearTimeout(timer);
  },
};
