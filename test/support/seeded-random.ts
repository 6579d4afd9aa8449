import { randomBelow, randomFraction } from "../../src/cluster/gossip/random.ts";
import { seededRandom } from "../cluster/gossip/simulation/seeded-random.ts";

/** Returns a random integer from 0 to `limit` - 1. */
export type RandomBelow = (limit: number) => number;

/** Returns a deterministic random integer generator for `seed`. */
export function seededBelow(seed: number): RandomBelow {
  const random = seededRandom(seed);
  return (limit) => randomBelow(random, limit);
}

/** Returns a deterministic generator of random numbers in [0, 1) for `seed`. */
export function seededFraction(seed: number): () => number {
  const random = seededRandom(seed);
  return () => randomFraction(random);
}
