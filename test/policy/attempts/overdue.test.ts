import assert from "node:assert/strict";
import { test } from "node:test";
import { isOverdue } from "../../../src/policy/attempts/overdue.ts";

for (const [what, sinceReceivedMs, sinceAcknowledgedMs, expected, receivedBytes = 10] of [
  ["a request after the last response", 90_000, 60_000, true],
  ["a request in the same tick as the last response", 60_000, 59_960, true],
  ["an idle connection", 59_990, 59_990, false],
  ["an idle connection whose response came within a tick", 60_000, 60_000, false],
  ["such a connection after a keepalive", 60_000, 1000, false],
  ["a server that never sends anything", 90_000, 60_000, false, 0],
])
  test(`${what} is ${expected ? "" : "not "}overdue`, () => {
    assert.equal(
      isOverdue({ sinceSentMs: 60_000, sinceReceivedMs, sinceAcknowledgedMs, receivedBytes }),
      expected,
    );
  });
