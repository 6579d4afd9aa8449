import type { GossipEnv } from "../environment.ts";

/** Honest nodes do not count this far: it takes twelve days with a million events per second. */
export const highestHonestTime = 2 ** 40;
/** How fast the limits grow. They stay safe integers for 900 years. */
const timesPerMs = 256;
/** How far above its ceiling a node accepts times. It equals 139 years, so hosts need not agree on the date. */
const margin = 2 ** 50;

/**
 * A Lamport clock that messages cannot use up. It follows received times only up to a ceiling that grows with the
 * wall clock, and accepts times far above that ceiling. So every node accepts the next time of every other node.
 *
 * A received version can therefore be later than this clock. See "Forged times" in docs/internals/networkdb.md.
 */
export class BoundedClock {
  readonly #environment: GossipEnv;
  #time = 0;

  constructor(environment: GossipEnv) {
    this.#environment = environment;
  }

  /** Latest known time; 0 before the first event. */
  get time(): number {
    return this.#time;
  }

  /** Advances the clock and returns the time of a new local event. */
  increment(): number {
    this.#time++;
    return this.#time;
  }

  /** Whether this node may store a version with this time. */
  accepts(time: number): boolean {
    return Number.isSafeInteger(time) && time >= 0 && time <= this.#ceiling() + margin;
  }

  /** Advances the clock to a received time, unless that is above the ceiling. Returns whether the clock has reached it. */
  witness(time: number): boolean {
    if (time > this.#time && time <= this.#ceiling()) this.#time = time;
    return time <= this.#time;
  }

  #ceiling(): number {
    const { wallClock, timers } = this.#environment;
    return highestHonestTime + Math.floor(Math.max(0, wallClock?.() ?? timers.monotonic()) * timesPerMs);
  }
}
