import type { Random } from "../../../../src/core/index.ts";

/** Returns a deterministic PRNG (mulberry32, public domain) for an integer seed. */
export function seededRandom(seed: number): Random {
  let state = seed | 0;
  const next = () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return mixed ^ (mixed >>> 14);
  };
  return {
    bytes(length) {
      const bytes = new Uint8Array(length);
      for (let at = 0; at < length; at += 4) {
        const number = next();
        for (let i = 0; i < 4 && at + i < length; i++) bytes[at + i] = number >>> (24 - 8 * i);
      }
      return bytes;
    },
  };
}
