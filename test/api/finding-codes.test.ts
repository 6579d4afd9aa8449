import assert from "node:assert/strict";
import { test } from "node:test";
import { defineFindings, Finding } from "../../src/api/index.ts";

test("truncates oversized arguments of a diagnostic only after formatting the message", () => {
  const finding = defineFindings({
    "disk/test": (a: { text: string; list: readonly string[]; unset: undefined }) => [
      "note",
      `${a.text.length} ${a.list.length}`,
    ],
  });
  const [text, short] = ["x".repeat(1000), "x".repeat(256)];
  const found = finding("disk/test", "", { text, list: Array(100).fill(text), unset: undefined });
  assert.equal(found.Found, "1000 100");
  assert.deepEqual(found.Args, { text: short, list: Array(32).fill(short) });
  assert.deepEqual(Finding.parse(JSON.parse(JSON.stringify(found))), found);
  // @ts-expect-error: the arguments are required
  assert.throws(() => finding("disk/test", ""));
});
