import { randomBelow, randomFraction } from "../src/gossip/random.ts";
import { seededRandom } from "./gossip/simulation/seeded-random.ts";

/** Returns a random integer from 0 to `limit` - 1. */
export type RandomBelow = (limit: number) => number;

/** Returns a source of random integers that depend only on `seed`. */
export function seededBelow(seed: number): RandomBelow {
  const random = seededRandom(seed);
  return (limit) => randomBelow(random, limit);
}

/** Returns a source of random numbers from 0 up to, but not including, 1, which depend only on `seed`. */
export function seededFraction(seed: number): () => number {
  const random = seededRandom(seed);
  return () => randomFraction(random);
}
