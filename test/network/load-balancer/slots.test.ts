import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { addToAddress, type IpAddress, parseAddress } from "../../../src/core/index.ts";
import type { BalancerTarget } from "../../../src/network/load-balancer/index.ts";
import { roundRobinSlots, slotCountFor, slotsByKey } from "../../../src/network/load-balancer/slots.ts";

const targetsWith = (weights: readonly number[]): BalancerTarget[] =>
  weights.map((weight, i) => ({ address: addToAddress(parseAddress("10.0.0.1"), i), weight }));
const weights = fc.array(fc.integer({ min: 1, max: 100 }), { minLength: 1, maxLength: 20 });

/** Returns each target's share of the slots relative to its weight, where 1 is exactly fair. */
function shares(slots: readonly IpAddress[], targets: readonly BalancerTarget[]): readonly number[] {
  const total = targets.reduce((sum, { weight }) => sum + weight, 0);
  return targets.map(
    ({ address, weight }) =>
      (slots.filter((slot) => slot === address).length / slots.length) * (total / weight),
  );
}

test("interleaves weighted backends into the shortest possible round-robin sequence", () => {
  for (const [given, expected] of [
    [[], ""],
    [[7], "1"],
    [[5, 5, 5], "123"],
    [[2, 1], "121"],
    [[4, 2], "121"],
  ] as const)
    assert.equal(
      roundRobinSlots(targetsWith(given))
        .map((address) => address.at(-1))
        .join(""),
      expected,
    );
});

test("gives each backend a round-robin share proportional to its weight", () => {
  const equal = fc.integer({ min: 1, max: 300 }).map((length) => Array.from({ length }, () => 1));
  fc.assert(
    fc.property(fc.oneof(weights, equal), (given) => {
      const targets = targetsWith(given);
      const slots = roundRobinSlots(targets);
      const count = slotCountFor(slots.length);
      assert.ok(slots.length > count / 2 && slots.length <= count);
      for (const share of shares(slots, targets)) assert.equal(share.toFixed(6), "1.000000");
      assert.deepEqual(roundRobinSlots(targets.toReversed()), slots);
    }),
    { numRuns: 40 },
  );
});

test("sizes the round-robin sequence according to the number of backends", () => {
  const filled = (length: number) => roundRobinSlots(targetsWith(Array.from({ length }, () => 1))).length;
  assert.deepEqual([6, 7, 31, 60, 61, 300, 421, 10_081].map(filled), [6, 56, 31, 60, 366, 300, 2105, 10_080]);
});

const keys = Array.from({ length: 420 }, (_, i) => String(i));

test("removing a backend does not remap the clients of other backends", () =>
  fc.assert(
    fc.property(weights, (given) => {
      const targets = targetsWith([1, ...given]);
      const after = slotsByKey(keys, targets.slice(1));
      for (const [at, address] of slotsByKey(keys, targets).entries())
        if (address !== targets[0]?.address) assert.equal(after[at], address);
    }),
    { numRuns: 20 },
  ));

test("distributes clients across backends by weight", () => {
  for (const targets of [
    [1, 1],
    [1, 1, 1],
    [1, 3],
    [1, 1, 1, 1, 1],
  ].map(targetsWith))
    for (const share of shares(slotsByKey(keys, targets), targets))
      assert.ok(share > 0.7 && share < 1.3, String(share));
});
