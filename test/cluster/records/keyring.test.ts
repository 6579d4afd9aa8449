import assert from "node:assert/strict";
import { test } from "node:test";
import { isSettled, newKeyring, resetKeyring, rotated } from "../../../src/cluster/records/keyring.ts";

test("rotation adds a key, makes it primary, then removes the old key", () => {
  let keyring = newKeyring("a", 0);
  const seen = [keyring.keys.join(" ")];
  for (const [now, next] of ["b", "no", "no", "c", "no", "no"].entries()) {
    keyring = rotated(keyring, next, now);
    seen.push(keyring.keys.join(" ") + (isSettled(keyring) ? "" : " ..."));
  }
  assert.deepEqual(seen, ["a", "a b ...", "b a ...", "b", "b c ...", "c b ...", "c"]);
});

test("a keyring reset by a backup restore has a higher revision than earlier keyrings", () => {
  const [earlier, later] = [resetKeyring("a", 1000), resetKeyring("b", 1001)];
  assert.ok(isSettled(earlier) && isSettled(later));
  assert.ok(later.revision > rotated(rotated(earlier, "c", 0), "no", 0).revision);
});
