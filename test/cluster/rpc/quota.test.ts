import assert from "node:assert/strict";
import { test } from "node:test";
import { Quota } from "../../../src/cluster/rpc/quota.ts";

test("each holder has its burst and then its rate, and waits or is refused beyond them", () => {
  let now = 0;
  const quota = new Quota({ monotonic: () => now }, { perSecond: 10, burst: 2 });
  const takeThree = () => [1, 2, 3].map(() => quota.take("one"));
  assert.deepEqual([takeThree(), quota.take("other")], [[true, true, false], true]);
  now += 100;
  assert.deepEqual(takeThree(), [true, false, false]);
  assert.deepEqual([quota.reserve("one", 3, 299), quota.reserve("one", 3, 300)], [undefined, 300]);
  now += 60_000;
  assert.deepEqual(takeThree(), [true, true, false]);
});
