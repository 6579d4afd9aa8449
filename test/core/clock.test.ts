import assert from "node:assert/strict";
import { test } from "node:test";
import { coalescing, systemClock } from "../../src/core/index.ts";

test("an aborted sleep rejects with the signal's reason", async () => {
  const reason = new Error("enough");
  await assert.rejects(systemClock.sleep(60_000, AbortSignal.abort(reason)), reason);
  const abort = new AbortController();
  const sleep = systemClock.sleep(60_000, abort.signal);
  abort.abort(reason);
  await assert.rejects(sleep, reason);
  await systemClock.sleep(0);
});

for (const [now, ms, expected] of [
  [1020, 500, 480],
  [1020, 5000, 4980],
  [1499, 1000, 1001], // a timer that fires early doesn't run twice
  [1020, 730, 730],
  [1020, 0, 0],
] as const)
  test(`a coalesced sleep of ${ms} ms at ${now} lasts ${expected} ms`, async (t) => {
    const sleep = t.mock.fn(async (_ms: number) => {});
    await coalescing({ ...systemClock, monotonic: () => now, sleep }).sleep(ms);
    assert.equal(sleep.mock.calls[0]?.arguments[0], expected);
  });
