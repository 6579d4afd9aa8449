import assert from "node:assert/strict";
import { test } from "node:test";
import { costOf } from "../../../src/network/dns/work-budget.ts";

test("large responses and forwarded queries count as more work than small local answers", () => {
  assert.deepEqual(
    [
      undefined,
      new Uint8Array(0),
      new Uint8Array(511),
      new Uint8Array(65_535),
      Promise.resolve(undefined),
    ].map(costOf),
    [1, 1, 1, 128, 16],
  );
});
