import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../src/core/index.ts";

test("an aborted sleep rejects with the signal's reason", async () => {
  const reason = new Error("enough");
  await assert.rejects(systemClock.sleep(60_000, AbortSignal.abort(reason)), reason);
  const abort = new AbortController();
  const sleep = systemClock.sleep(60_000, abort.signal);
  abort.abort(reason);
  await assert.rejects(sleep, reason);
  await systemClock.sleep(0);
});
