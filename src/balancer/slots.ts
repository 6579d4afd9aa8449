import { createHash } from "node:crypto";
import type { IpAddress } from "../core/index.ts";
import type { Target } from "./virtual-service.ts";

const mostSlots = 10_080;

/**
 * How many slots a service can have. A rule can only count to a constant, so each size has a chain. Most services have few
 * tasks, and get one slot for each task. The large sizes have many divisors.
 */
export const slotCounts = [1, 2, 3, 4, 5, 6, 60, 420, 2520, mostSlots] as const;

/** Returns the smallest of {@link slotCounts} with room for so many slots. */
export function slotCountFor(filled: number): number {
  return slotCounts.find((count) => count >= filled) ?? mostSlots;
}

/**
 * Returns the targets in the order in which they get connections, in whole rounds. They fill more than half of one of
 * {@link slotCounts}. The order of `targets` does not matter.
 */
export function slotsInTurn(targets: readonly Target[]): readonly IpAddress[] {
  const unit = targets.reduce((divisor, { weight }) => greatestCommonDivisor(divisor, weight), 0);
  // The turns of a heavy target are spread evenly over the round.
  const round = targets
    .flatMap(({ address, weight }) =>
      Array.from({ length: weight / unit }, (_, turn) => ({ address, at: (turn + 0.5) / weight })),
    )
    .sort((a, b) => a.at - b.at || (a.address < b.address ? -1 : 1))
    .map(({ address }) => address);
  if (round.length === 0) return [];
  const count = slotCountFor(round.length);
  return Array.from({ length: Math.max(1, Math.floor(count / round.length)) }, () => round)
    .flat()
    .slice(0, count);
}

/**
 * Returns a target for each key, or nothing without targets. A key changes its target only if this target goes, or for a new
 * target. The method is weighted rendezvous hashing (Schindelhauer and Schomaker, "Weighted distributed hash tables", 2005).
 */
export function slotsByKey(keys: readonly string[], targets: readonly Target[]): readonly IpAddress[] {
  const hashed = targets.map((target) => ({ ...target, hash: hashOf(target.address) }));
  return keys.map(hashOf).flatMap((key) => {
    let nearest: IpAddress | undefined;
    let least = Number.POSITIVE_INFINITY;
    for (const { address, weight, hash } of hashed) {
      // Mixing two hashes gives the hash of the pair, which saves thousands of digests.
      const product = Math.imul(key | 1, hash | 1);
      const fraction = ((Math.imul(product ^ (product >>> 16), hash | 1) >>> 0) + 0.5) / 2 ** 32;
      const distance = -Math.log(fraction) / weight;
      if (distance < least) [nearest, least] = [address, distance];
    }
    return nearest ?? [];
  });
}

function hashOf(text: string): number {
  return createHash("sha256").update(text).digest().readInt32BE();
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
