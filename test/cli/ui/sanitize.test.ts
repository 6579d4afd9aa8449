import assert from "node:assert/strict";
import { test } from "node:test";
import { sanitizedJson } from "../../../src/cli/ui/sanitize.ts";

test("truncates long strings and replaces control characters other than newlines", () => {
  const value = { "key\u202e": ["a\nb\x1b", "x".repeat(9000), 1] };
  assert.deepEqual(JSON.parse(sanitizedJson(value)), {
    "key\ufffd": ["a\nb\ufffd", `${"x".repeat(2000)}…`, 1],
  });
});
