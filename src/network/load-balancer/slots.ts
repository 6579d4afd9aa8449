import { createHash } from "node:crypto";
import { type IpAddress, memoize } from "../../core/index.ts";
import type { BalancerTarget } from "./virtual-service.ts";

const maxSlots = 12_288;

/**
 * Supported sizes for a service's backend table, in slots. An nftables modulus must be a constant, so each
 * size needs its own chain. Small services get an exact size. Above that, sizes double, so that more than half
 * of the slots are always filled.
 */
export const slotCounts = [
  1,
  2,
  3,
  4,
  5,
  6,
  12,
  24,
  48,
  96,
  192,
  384,
  768,
  1536,
  3072,
  6144,
  maxSlots,
] as const;

/** Rounds `filled` up to the nearest size in {@link slotCounts}, capped at the largest size. */
export function slotCountFor(filled: number): number {
  return slotCounts.find((count) => count >= filled) ?? maxSlots;
}

/**
 * Builds the shortest weighted round-robin list of backends, which has one slot per task if the weights are
 * equal. The result doesn't depend on the order of `targets`.
 */
export function roundRobinSlots(targets: readonly BalancerTarget[]): readonly IpAddress[] {
  const unit = targets.reduce((divisor, { weight }) => greatestCommonDivisor(divisor, weight), 0);
  // Spread each target's slots evenly across the round.
  return targets
    .flatMap(({ address, weight }) =>
      Array.from({ length: weight / unit }, (_, turn) => ({ address, at: (turn + 0.5) / weight })),
    )
    .sort((a, b) => a.at - b.at || (a.address < b.address ? -1 : 1))
    .slice(0, maxSlots)
    .map(({ address }) => address);
}

/**
 * Reorders {@link roundRobinSlots} so that as many slots as possible keep their `previous` backend. A new task
 * is appended, and the last slot moves into the hole that a removed task leaves.
 */
export function stableSlots(
  previous: readonly IpAddress[],
  targets: readonly BalancerTarget[],
): readonly IpAddress[] {
  const round = roundRobinSlots(targets);
  const unplaced = new Map<IpAddress, number>();
  for (const address of round) unplaced.set(address, (unplaced.get(address) ?? 0) + 1);
  const tryPlace = (address: IpAddress) => {
    const count = unplaced.get(address) ?? 0;
    unplaced.set(address, count - 1);
    return count > 0;
  };
  const kept = previous.slice(0, round.length).map((address) => (tryPlace(address) ? address : undefined));
  const others = round.filter(tryPlace);
  return round.flatMap((_, slot) => kept[slot] ?? others.shift() ?? []);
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
  const hashed = targets.map((target) => ({ ...target, hash: hashOfTarget(target) }));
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

/** Sandboxes are planned in batches that share their targets, so each batch hashes a target only once. */
const hashOfTarget = memoize(({ address }: BalancerTarget) => hashOf(address));

function hashOf(text: string): number {
  return createHash("sha256").update(text).digest().readInt32BE();
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
