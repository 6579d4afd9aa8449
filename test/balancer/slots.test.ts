import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import type { Target } from "../../src/balancer/index.ts";
import { slotCountFor, slotsByKey, slotsInTurn } from "../../src/balancer/slots.ts";
import { addToAddress, type IpAddress, parseAddress } from "../../src/core/index.ts";

const targetsWith = (weights: readonly number[]): Target[] =>
  weights.map((weight, i) => ({ address: addToAddress(parseAddress("10.0.0.1"), i), weight }));
const weights = fc.array(fc.integer({ min: 1, max: 100 }), { minLength: 1, maxLength: 20 });

/** Returns how many times its share of the slots each target has. */
function shares(slots: readonly IpAddress[], targets: readonly Target[]): readonly number[] {
  const total = targets.reduce((sum, { weight }) => sum + weight, 0);
  return targets.map(
    ({ address, weight }) =>
      (slots.filter((slot) => slot === address).length / slots.length) * (total / weight),
  );
}

test("few tasks have one slot each, and a heavy task's turns are spread", () => {
  for (const [given, expected] of [
    [[], ""],
    [[7], "1"],
    [[5, 5, 5], "123"],
    [[2, 1], "121"],
    [[4, 2], "121"],
  ] as const)
    assert.equal(
      slotsInTurn(targetsWith(given))
        .map((address) => address.at(-1))
        .join(""),
      expected,
    );
});

test("each task has its share of the slots, in whatever order the tasks were heard", () => {
  const equal = fc.integer({ min: 1, max: 300 }).map((length) => Array.from({ length }, () => 1));
  fc.assert(
    fc.property(fc.oneof(weights, equal), (given) => {
      const targets = targetsWith(given);
      const slots = slotsInTurn(targets);
      const count = slotCountFor(slots.length);
      assert.ok(slots.length > count / 2 && slots.length <= count);
      for (const share of shares(slots, targets)) assert.equal(share.toFixed(6), "1.000000");
      assert.deepEqual(slotsInTurn(targets.toReversed()), slots);
    }),
    { numRuns: 40 },
  );
});

test("a service takes the smallest size that has room for its tasks, because each sandbox has a copy", () => {
  const filled = (length: number) => slotsInTurn(targetsWith(Array.from({ length }, () => 1))).length;
  assert.deepEqual([6, 7, 31, 60, 61, 300, 421, 10_081].map(filled), [6, 56, 31, 60, 366, 300, 2105, 10_080]);
});

const keys = Array.from({ length: 420 }, (_, i) => String(i));

test("a client keeps its task when another task goes", () =>
  fc.assert(
    fc.property(weights, (given) => {
      const targets = targetsWith([1, ...given]);
      const after = slotsByKey(keys, targets.slice(1));
      for (const [at, address] of slotsByKey(keys, targets).entries())
        if (address !== targets[0]?.address) assert.equal(after[at], address);
    }),
    { numRuns: 20 },
  ));

test("clients spread over the tasks by weight", () => {
  for (const targets of [
    [1, 1],
    [1, 1, 1],
    [1, 3],
    [1, 1, 1, 1, 1],
  ].map(targetsWith))
    for (const share of shares(slotsByKey(keys, targets), targets))
      assert.ok(share > 0.7 && share < 1.3, String(share));
});
