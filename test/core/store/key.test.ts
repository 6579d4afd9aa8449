import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { endOfPrefix } from "../../../src/core/store/key.ts";

test("the range for a prefix scan contains exactly the keys that start with the prefix", async () => {
  const text = fc.string({ unit: fc.integer({ min: 0x20, max: 0x7f }).map((c) => String.fromCharCode(c)) });
  await fc.assert(
    fc.property(text, text, (prefix, key) => {
      const end = endOfPrefix(prefix);
      const inside = key >= prefix && (end === undefined || key < end);
      assert.equal(inside, key.startsWith(prefix));
      const longer = prefix + key;
      assert.ok(longer >= prefix && (end === undefined || longer < end));
    }),
    { seed: 3, numRuns: 2000 },
  );
});
