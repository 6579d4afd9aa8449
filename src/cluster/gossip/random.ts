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

/** Returns up to `count` randomly chosen elements of `items`, in random order. */
export function sample<T>(random: Random, items: Iterable<T>, count: number): T[] {
  const rest = [...items];
  const size = Math.min(count, rest.length);
  for (let i = 0; i < size; i++) {
    const j = i + randomBelow(random, rest.length - i);
    const [a, b] = [rest[i], rest[j]];
    if (a !== undefined && b !== undefined) [rest[i], rest[j]] = [b, a];
  }
  return rest.slice(0, size);
}
