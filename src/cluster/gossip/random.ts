import type { Random } from "../../core/index.ts";

/** Returns a random number in [0, 1). */
export function randomFraction(random: Random): number {
  const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
  return (((a << 24) | (b << 16) | (c << 8) | d) >>> 0) / 2 ** 32;
}

/** Returns a random integer in [0, `limit`). `limit` must not exceed 2^32. */
export function randomBelow(random: Random, limit: number): number {
  return Math.floor(randomFraction(random) * limit);
}

/** Yields `items` in random order. Lazy, so taking a few of them is cheap. */
export function* shuffled<T>(random: Random, items: readonly T[]): Iterable<T> {
  const rest = [...items];
  while (rest.length > 0) yield* rest.splice(randomBelow(random, rest.length), 1);
}

/** Returns up to `count` randomly chosen elements of `items`, in random order. */
export function sample<T>(random: Random, items: readonly T[], count: number): T[] {
  const chosen: T[] = [];
  for (const item of shuffled(random, items)) {
    if (chosen.length >= count) break;
    chosen.push(item);
  }
  return chosen;
}
