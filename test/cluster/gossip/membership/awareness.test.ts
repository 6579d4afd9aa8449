import assert from "node:assert/strict";
import { test } from "node:test";
import { Awareness } from "../../../../src/cluster/gossip/membership/awareness.ts";

test("the health score stays within its limits and lengthens intervals", () => {
  const awareness = new Awareness(8);
  awareness.apply(-3);
  assert.equal(awareness.score, 0);
  assert.equal(awareness.scale(1000), 1000);
  awareness.apply(100);
  assert.equal(awareness.score, 7);
  assert.equal(awareness.scale(1000), 8000);
});
