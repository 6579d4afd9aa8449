import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { parseTime, timeText } from "../../src/core/time-text.ts";

suite("API timestamps", () => {
  test("formats a time as RFC 3339 in UTC, or as an empty string if unset", () => {
    assert.equal(timeText(0), "1970-01-01T00:00:00.000Z");
    assert.equal(timeText(undefined), "");
  });

  const hour = 3_600_000;
  const now = 100 * hour;
  for (const [text, time] of [
    ["1.5", 1500],
    ["1970-01-01T00:00:02Z", 2000],
    ["1970-01-01", 0],
    ["0s", now],
    ["24h", 76 * hour],
    ["1h30m", 98.5 * hour],
    ["1.5h", 98.5 * hour],
    ["2d500ms", 52 * hour - 500],
  ] as const) {
    test(`parses the time "${text}"`, () => assert.equal(parseTime("since", text, now), time));
  }

  for (const text of ["", "yesterday", "12:00", "2026-13-45", "1x", "1h 30m", "h"]) {
    test(`rejects the time "${text}"`, () =>
      assert.throws(() => parseTime("until", text, now), /invalid until .*expected a timestamp/));
  }
});
