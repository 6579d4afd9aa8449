import assert from "node:assert/strict";
import { test } from "node:test";
import { isSettled, newKeyring, restarted, rotated } from "../../../src/cluster/manager/keyring.ts";

test("a key is added, then used, then the old one goes", () => {
  let keyring = newKeyring("a", 0);
  const seen = [keyring.keys.join(" ")];
  for (const [now, next] of ["b", "no", "no", "c", "no", "no"].entries()) {
    keyring = rotated(keyring, next, now);
    seen.push(keyring.keys.join(" ") + (isSettled(keyring) ? "" : " ..."));
  }
  assert.deepEqual(seen, ["a", "a b ...", "b a ...", "b", "b c ...", "c b ...", "c"]);
});

test("a keyring after a restore is settled, and has a later revision than any before", () => {
  const [earlier, later] = [restarted("a", 1000), restarted("b", 1001)];
  assert.ok(isSettled(earlier) && isSettled(later));
  assert.ok(later.revision > rotated(rotated(earlier, "c", 0), "no", 0).revision);
});
