import assert from "node:assert/strict";
import { test } from "node:test";
import { AdaptiveTimeout } from "../../../src/cluster/rpc/adaptive-timeout.ts";

test("doubles after each timeout up to the maximum, and decays to the minimum", () => {
  const timeout = new AdaptiveTimeout(100, 500);
  const after = (elapsedMs: number) => {
    timeout.observe(elapsedMs);
    return timeout.ms;
  };
  assert.deepEqual([1, 100, 200, 400, 1].map(after), [100, 200, 400, 500, 450]);
  assert.equal(Array(20).fill(1).map(after).at(-1), 100);
});
