import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { parseTime, timeText } from "../../src/core/time-text.ts";

suite("times in the API", () => {
  test("a time is written in RFC 3339 and UTC, or as an empty text", () => {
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
    test(`the time "${text}" is read`, () => assert.equal(parseTime("since", text, now), time));
  }

  for (const text of ["", "yesterday", "12:00", "2026-13-45", "1x", "1h 30m", "h"]) {
    test(`the time "${text}" is refused`, () =>
      assert.throws(() => parseTime("until", text, now), /invalid until .*it should be a time/));
  }
});
