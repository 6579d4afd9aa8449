import assert from "node:assert/strict";
import { test } from "node:test";
import { RateLimiter } from "../../../src/cluster/rpc/rate-limiter.ts";

test("gives each key its own burst and rate, and reports the wait beyond them", () => {
  let now = 0;
  const limiter = new RateLimiter({ monotonic: () => now }, { perSecond: 10, burst: 2 });
  const takeThree = () => [1, 2, 3].map(() => limiter.take("one"));
  assert.deepEqual([takeThree(), limiter.take("other")], [[true, true, false], true]);
  now += 100;
  assert.deepEqual(takeThree(), [true, false, false]);
  assert.deepEqual([limiter.reserve("one", 3, 299), limiter.reserve("one", 3, 300)], [undefined, 300]);
  now += 60_000;
  assert.deepEqual(takeThree(), [true, true, false]);
});
