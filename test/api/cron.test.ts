import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSchedule } from "../../src/api/cron.ts";

process.env.TZ = "Asia/Tokyo"; // the host's time zone must not matter

for (const [schedule, from, expected] of [
  ["30 3 * * *", "2027-01-05T03:30Z", "01-06T03:30:00 01-07T03:30:00"],
  ["*/20 * * * * *", "2027-01-05T00:00:01Z", "01-05T00:00:20 01-05T00:00:40"],
  ["5/15 * * * *", "2027-01-05T00:00Z", "01-05T00:05:00 01-05T00:20:00"],
  [" @weekly ", "2027-01-05T00:00Z", "01-10T00:00:00 01-17T00:00:00"],
  ["0 0 13 * fri", "2027-01-09T00:00Z", "01-13T00:00:00 01-15T00:00:00"],
  // 02:30 doesn't exist on March 28, and occurs twice on October 31.
  ["CRON_TZ=Europe/Berlin 30 2 * * *", "2027-03-27T12:00Z", "03-28T01:00:00 03-29T00:30:00"],
  ["CRON_TZ=Europe/Berlin 30 2,14 * * *", "2027-10-30T20:00Z", "10-31T00:30:00 10-31T13:30:00"],
  ["TZ=Europe/Berlin 30 * * * *", "2027-10-31T00:00Z", "10-31T00:30:00 10-31T01:30:00"],
] as const)
  test(`${schedule.trim()} after ${from}`, () => {
    const after = parseSchedule(schedule);
    const first = after(Date.parse(from));
    assert.equal(
      [first, after(first)].map((time) => new Date(time).toISOString().slice(5, 19)).join(" "),
      expected,
    );
  });

for (const [schedule, message] of [
  ...[
    "",
    "daily",
    "0 3 * *",
    "61 * * * *",
    "@reboot",
    "@every 5m",
    "2030-01-01T03:00:00",
    "0 0 0 * * * 2030",
  ].map((text) => [text, /expected "MINUTE/] as const),
  ["0 0 30 2 *", /never occurs/],
  ["CRON_TZ=Berlin 0 3 * * *", /unknown time zone Berlin/],
  ["CRON_TZ= 0 3 * * *", /unknown time zone/],
] as const)
  test(`rejects the schedule "${schedule}"`, () =>
    assert.throws(() => parseSchedule(schedule), { code: "INVALID_OPTION", message }));
