import assert from "node:assert/strict";
import { test } from "node:test";
import { isSettled, newKeyring, rotated } from "../../../src/cluster/manager/keyring.ts";

test("a key is added, then used, then the old one goes", () => {
  let keyring = newKeyring("a", 0);
  const seen = [keyring.keys.join(" ")];
  for (const [now, next] of ["b", "no", "no", "c", "no", "no"].entries()) {
    keyring = rotated(keyring, next, now);
    seen.push(keyring.keys.join(" ") + (isSettled(keyring) ? "" : " ..."));
  }
  assert.deepEqual(seen, ["a", "a b ...", "b a ...", "b", "b c ...", "c b ...", "c"]);
});
