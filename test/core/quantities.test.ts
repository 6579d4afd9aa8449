import assert from "node:assert/strict";
import { test } from "node:test";
import { byteSizeText, durationText, parseByteSize, parseDuration } from "../../src/core/index.ts";

const second = 1000;
const hour = 3600 * second;
const day = 24 * hour;

for (const [durationMs, words] of [
  [-5, "Less than a second"],
  [999, "Less than a second"],
  [second, "1 second"],
  [59 * second, "59 seconds"],
  [60 * second, "About a minute"],
  [120 * second, "2 minutes"],
  [59 * 60 * second, "59 minutes"],
  [hour, "About an hour"],
  [1.4 * hour, "About an hour"],
  [1.5 * hour, "2 hours"],
  [47 * hour, "47 hours"],
  [2 * day, "2 days"],
  [13 * day, "13 days"],
  [14 * day, "2 weeks"],
  [59 * day, "8 weeks"],
  [60 * day, "2 months"],
  [700 * day, "23 months"],
  [730 * day, "2 years"],
  [4000 * day, "10 years"],
] as const) {
  test(`formats ${durationMs} ms as "${words}"`, () => assert.equal(durationText(durationMs), words));
}

for (const [text, durationMs] of [
  ["0s", 0],
  ["1h30m", 1.5 * hour],
  ["1.5h", 1.5 * hour],
  ["2d500ms", 2 * day + 500],
  ["", undefined],
  ["90", undefined],
  ["-1h", undefined],
  ["1h 30m", undefined],
] as const) {
  test(`parses duration "${text}" as ${durationMs} ms`, () => assert.equal(parseDuration(text), durationMs));
}

for (const [text, bytes] of [
  ["0", 0],
  ["4096", 4096],
  ["12b", 12],
  ["64k", 65_536],
  ["10M", 10_485_760],
  ["2gb", 2_147_483_648],
  ["1.5g", 1_610_612_736],
  ["", undefined],
  ["k", undefined],
  ["-1", undefined],
  ["1.g", undefined],
  ["10MiB", 10 * 1024 * 1024],
  ["1 kb", 1024],
  ["1ib", undefined],
  ["99999999999g", undefined],
] as const) {
  test(`parses size "${text}" as ${bytes} bytes`, () => assert.equal(parseByteSize(text), bytes));
}

test("formats sizes like Docker, with three significant digits", () => {
  assert.deepEqual([0, 999, 1000, 12_549_000, 999_999_999, 5e15].map(byteSizeText), [
    "0B",
    "999B",
    "1kB",
    "12.5MB",
    "1GB",
    "5000TB",
  ]);
});
