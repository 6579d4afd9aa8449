import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { printable, shorten } from "../../../src/cli/messages/printable.ts";
import { unprintable } from "../../../src/core/index.ts";

test("escapes all control characters", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "binary" }), (text) => {
      const shown = printable(text);
      assert.ok(!unprintable.test(shown));
      if (!unprintable.test(text)) assert.equal(shown, text);
    }),
  );
  assert.equal(printable("a\u001b[31m\u009bb\n"), "a\\x1b[31m\\u009bb\\x0a");
  assert.equal(printable("a\u202eb\u2028\tc\n", "\t\n"), "a\\u202eb\\u2028\tc\n");
  const json = JSON.stringify("\u0000\u001b\n\u007f\u009b\u2066");
  assert.equal(JSON.parse(printable(json)), JSON.parse(json));
});

test("truncates by characters rather than UTF-16 code units", () => {
  assert.equal(shorten("abcdef", 6), "abcdef");
  assert.equal(shorten("abcdefg", 6), "abcde…");
  assert.equal(shorten("😀😀😀", 2), "😀…");
});
