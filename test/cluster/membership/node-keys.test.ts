import assert from "node:assert/strict";
import { test } from "node:test";
import { checkKey, forgetKey, nodeKeyTable, recordKey } from "../../../src/cluster/membership/node-keys.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";

const id = newId(systemRandom);
const lifetime = 1_000_000;
const replaced = { code: "CERTIFICATE_REPLACED" };

/** Returns a node that joined with the key `first` and replaced it with `second` at time 0. */
async function renewedNode() {
  const store = new MemoryStore();
  const renew = (proven: string | undefined, key: string, issued = 0) =>
    store.transact((transaction) =>
      recordKey(transaction, id, { key, source: "", issued, renewableUntil: issued + lifetime }, proven),
    );
  const check = (key: string, now = 10_000) => checkKey(store, { id, key }, now);
  await renew(undefined, "first");
  await renew("first", "second");
  return { store, renew, check };
}

test("accepts a node's current key, and its previous key for ten seconds", async () => {
  const { check } = await renewedNode();
  check("second");
  check("first", 9999);
  for (const now of [10_000, -10_000]) assert.throws(() => check("first", now), replaced);
  assert.throws(() => check("forged", 0), replaced);
});

test("only the current key can register a new key", async () => {
  const { renew } = await renewedNode();
  for (const proven of ["first", "forged"]) await assert.rejects(renew(proven, "third"), replaced);
  await renew("second", "third");
});

test("the previous key can retry the last renewal without extending its own validity", async () => {
  const { renew, check } = await renewedNode();
  await assert.rejects(renew("forged", "second"), replaced);
  await renew("first", "second", 9000);
  assert.throws(() => check("first"), replaced);
});

test("accepts any key after a restore, until the node renews", async () => {
  const { store, renew, check } = await renewedNode();
  await store.transact((transaction) => forgetKey(transaction, id));
  check("newer than the backup");
  await renew("newer than the backup", "third");
  assert.throws(() => check("second"), replaced);
});

test("a manager with a slow clock cannot shorten the renewal deadline", async () => {
  const { store, renew } = await renewedNode();
  await renew("second", "third", -lifetime);
  assert.equal(nodeKeyTable.get(store, id)?.renewableUntil, lifetime);
});
