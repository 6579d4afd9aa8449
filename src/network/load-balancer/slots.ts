import { createHash } from "node:crypto";
import type { IpAddress } from "../../core/index.ts";
import type { BalancerTarget } from "./virtual-service.ts";

const maxSlots = 10_080;

/**
 * Supported sizes for a service's backend table, in slots. An nftables modulus must be a constant, so each
 * size needs its own chain. Most services are small and get one slot per task. The larger sizes have many
 * divisors.
 */
export const slotCounts = [1, 2, 3, 4, 5, 6, 60, 420, 2520, maxSlots] as const;

/** Rounds `filled` up to the nearest size in {@link slotCounts}, capped at the largest size. */
export function slotCountFor(filled: number): number {
  return slotCounts.find((count) => count >= filled) ?? maxSlots;
}

/**
 * Builds a weighted round-robin list of backends. The table size is rounded up to one of {@link slotCounts},
 * and filled with as many complete rounds as will fit. The result doesn't depend on the order of `targets`.
 */
export function roundRobinSlots(targets: readonly BalancerTarget[]): readonly IpAddress[] {
  const unit = targets.reduce((divisor, { weight }) => greatestCommonDivisor(divisor, weight), 0);
  // Spread each target's slots evenly across the round.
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
 * Assigns each key a target using weighted rendezvous hashing (Schindelhauer and Schomaker, "Weighted
 * distributed hash tables", 2005). A key only moves off a removed target or onto a new one. Returns [] if
 * there are no targets.
 */
export function slotsByKey(
  keys: readonly string[],
  targets: readonly BalancerTarget[],
): readonly IpAddress[] {
  const hashed = targets.map((target) => ({ ...target, hash: hashOf(target.address) }));
  return keys.map(hashOf).flatMap((key) => {
    let nearest: IpAddress | undefined;
    let minDistance = Number.POSITIVE_INFINITY;
    for (const { address, weight, hash } of hashed) {
      // Mix the two hashes instead of hashing each pair, which saves thousands of SHA-256 calls.
      const product = Math.imul(key | 1, hash | 1);
      const fraction = ((Math.imul(product ^ (product >>> 16), hash | 1) >>> 0) + 0.5) / 2 ** 32;
      const distance = -Math.log(fraction) / weight;
      if (distance < minDistance) [nearest, minDistance] = [address, distance];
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
