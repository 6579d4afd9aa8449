import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeTable } from "../../../src/cluster/index.ts";
import {
  checkKey,
  confirmAddress,
  hasOtherIssuer,
  homesOf,
  isRival,
  openKeys,
  recordKey,
  recordUse,
  twoAddressesOf,
} from "../../../src/cluster/membership/node-keys.ts";
import type { NodeRecord } from "../../../src/cluster/records/records.ts";
import { newId, parseAddress, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { nodeRecord } from "../manager/node-fixture.ts";

const id = newId(systemRandom);
/** The address in the node's record. */
const recorded = parseAddress("192.0.2.1");

/** Returns a node that has joined from `home` with the key `first`. */
async function joined() {
  const store = new MemoryStore();
  const renew = (proved: string | undefined, key: string, source: string, signed = 0, issuer = "old CA") =>
    store.transact((transaction) =>
      recordKey(transaction, id, { key, issuer, source, signed, expires: signed + 1_000_000 }, proved),
    );
  const counts = (key: string, now = 10_000) => {
    try {
      checkKey(store, { id, key }, now);
      return true;
    } catch {
      return false;
    }
  };
  assert.ok(counts("any"), "no key is recorded yet");
  await renew(undefined, "first", "home");
  return { store, renew, counts };
}

const replaced = { code: "CERTIFICATE_REPLACED" };

test("only a node's latest key counts, and the former one for a moment", async () => {
  const { renew, counts } = await joined();
  assert.deepEqual([counts("first"), counts("made with the CA's key")], [true, false]);
  await renew("first", "second", "home");
  await renew("first", "second", "home"); // the answer was lost
  assert.deepEqual([counts("first", 9999), counts("first"), counts("second")], [true, false, true]);
  for (const source of ["home", "elsewhere"])
    for (const proved of ["first", "made with the CA's key"])
      await assert.rejects(renew(proved, "third", source), replaced);
});

test("the machine that got a stolen key takes the identity back for good", async () => {
  const { renew, counts } = await joined();
  await renew("first", "stolen1", "elsewhere");
  await renew("stolen1", "stolen2", "elsewhere");
  await assert.rejects(renew("first", "another thief's", "far away"), replaced);
  await renew("first", "second", "home");
  assert.deepEqual([counts("second"), counts("stolen2", 0)], [true, false]);
  for (const proved of ["first", "stolen1", "stolen2"])
    await assert.rejects(renew(proved, "stolen3", "elsewhere"), replaced);
});

test("the latest key is certified again only for the machine whose answer was lost", async () => {
  const { renew } = await joined();
  await renew("first", "second", "home");
  for (const [proved, source] of [
    ["second", "elsewhere"],
    ["second", "home"],
    ["first", "elsewhere"],
  ] as const)
    await assert.rejects(renew(proved, "second", source), replaced);
});

test("a thief cannot get the node's former key certified again, to pass for its owner", async () => {
  const { renew, counts } = await joined();
  await renew("first", "stolen1", "elsewhere");
  await assert.rejects(renew("stolen1", "first", "elsewhere"), replaced);
  await renew("first", "second", "home");
  assert.ok(counts("second"));
});

test("a thief cannot make the managers forget the node's key, but expired keys go", async () => {
  const { renew } = await joined();
  for (let i = 1; i < 100; i++) await renew(i === 1 ? "first" : `key${i - 1}`, `key${i}`, "elsewhere");
  await assert.rejects(renew("key99", "key100", "elsewhere"), { code: "QUOTA_EXCEEDED" });
  await renew("key99", "key100", "elsewhere", 1_000_000);
});

test("a node has a quota at each of four addresses, as long as its certificate from there is valid", async () => {
  const { store, renew } = await joined();
  for (const [i, source] of ["one", "two", "one", "three"].entries())
    await renew(i === 0 ? "first" : `key${i}`, `key${i + 1}`, source);
  await assert.rejects(renew("key4", "key5", "four"), { code: "QUOTA_EXCEEDED" });
  await renew("key4", "key5", "three", 0, "new CA");
  await renew("key5", "key6", "three", 0, "new CA");
  assert.deepEqual(homesOf(store, id), ["home", "one", "two", "three"]);
  await renew("key6", "key7", "four", 0, "third CA");
  assert.deepEqual(homesOf(store, id), ["three", "four"]);
});

test("the record names the CA of the last answer, also if an answer was lost", async () => {
  const { store, renew, counts } = await joined();
  await renew("first", "second", "home");
  assert.equal(hasOtherIssuer(store, id, "new CA"), true);
  await renew("first", "second", "home", 9000, "new CA");
  assert.deepEqual([hasOtherIssuer(store, id, "new CA"), counts("first")], [false, false]);
});

// The key `first` was certified at `home`. The managers have recorded the address `recorded` for the node.
for (const [renewedAt, key, source, expected, role = "worker", now = 10_000] of [
  ["home", "first", "elsewhere", false], // a thief who came second
  ["elsewhere", "first", "home", false], // the node takes its identity back
  ["elsewhere", "first", "elsewhere", false], // the node has moved, and the answer was lost
  ["elsewhere", "first", "far away", true], // one of the two is the node, which has moved
  ["home", "first", recorded, true], // the thief has planted the key, or has the node's former address
  ["home", "forgotten", recorded, true],
  ["elsewhere", "forgotten", "far away", false],
  ["elsewhere", "second", recorded, false],
  ["elsewhere", "first", recorded, false, "worker", 9999],
  ["elsewhere", "first", recorded, false, "manager"],
] as const)
  test(`after a renewal at ${renewedAt}, a ${role}'s key ${key} at ${source} is ${expected ? "a" : "no"} rival at ${now} ms`, async () => {
    const { store, renew } = await joined();
    await store.transact((transaction) =>
      nodeTable.put(transaction, id, nodeRecord(id, { role, address: recorded })),
    );
    await renew("first", "second", renewedAt);
    assert.equal(isRival(store, { id, key }, source, now), expected);
  });

test("a node has two addresses until a user confirms one, whoever has the latest key", async () => {
  const { store, renew } = await joined();
  const move = () => twoAddressesOf(store, id);
  await renew("first", "second", "home");
  assert.equal(move(), undefined);
  await renew("second", "third", "away");
  await renew("third", "fourth", "away", 500_000);
  assert.deepEqual(move(), { latest: "away", other: "home" });
  await renew("second", "fifth", "home");
  await renew("second", "fifth", "home"); // the answer was lost
  assert.deepEqual(move(), { latest: "home", other: "away" });

  await renew("fifth", "sixth", "new home");
  const confirm = (address: string) =>
    store.transact((transaction) => confirmAddress(transaction, id, address));
  await assert.rejects(confirm("home"), { code: "INVALID_REQUEST" });
  await confirm("new home");
  assert.equal(move(), undefined);
  await assert.rejects(renew("fifth", "seventh", "home"), { code: "CERTIFICATE_REPLACED" });
  await renew(undefined, "a manager's own", "");
  assert.equal(move(), undefined);
});

test("after a restore any key counts, but a thief who renews first is still told from the node", async () => {
  const plain: unknown = { id, address: "home" };
  const withWireguard: unknown = { id, address: "in the tunnel", wireguard: { addresses: ["home"] } };
  for (const [source, node] of [
    ["home", plain],
    ["", plain],
    ["", withWireguard],
  ] as const) {
    const { store, renew, counts } = await joined();
    await renew(undefined, "in the backup", source);
    await store.transact((transaction) => openKeys(transaction, node as NodeRecord)); // it reads no other field
    assert.deepEqual([counts("first"), counts("in the backup"), counts("newer")], [false, true, true]);
    await renew("made up", "thief's", "away");
    assert.deepEqual(
      [counts("newer"), twoAddressesOf(store, id)],
      [false, { latest: "away", other: "home" }],
    );
    await renew("newer", "taken back", "home");
    assert.deepEqual(
      [counts("taken back"), counts("thief's"), twoAddressesOf(store, id)],
      [true, false, { latest: "home", other: "away" }],
    );
    await assert.rejects(renew("made up", "another", "away"), { code: "CERTIFICATE_REPLACED" });
  }
});

test("a move is not forgotten when the certificate from before it expires", async () => {
  const { store, renew } = await joined();
  await renew("first", "second", "away", 900_000);
  await renew("second", "third", "away", 1_800_000);
  assert.deepEqual(twoAddressesOf(store, id), { latest: "away", other: "home" });
});

test("the use of a worker's latest key at another address is remembered, also after a renewal at home", async () => {
  for (const [home, key, source, other] of [
    ["home", "second", "away", "away"],
    ["home", "second", "home", undefined],
    ["home", "first", "away", undefined], // a thief that is out must not hold up a new CA
    ["", "second", "away", undefined],
  ] as const) {
    const { store, renew } = await joined();
    await renew(undefined, "second", home);
    await store.transact((transaction) => recordUse(transaction, { id, key }, source));
    await renew(undefined, "third", home);
    assert.equal(twoAddressesOf(store, id)?.other, other);
  }
});

test("only a manager is at home on the loopback address", async () => {
  for (const [role, source, other] of [
    ["manager", "127.0.0.1", undefined],
    ["manager", "::1", undefined],
    ["manager", "away", "away"],
    ["worker", "127.0.0.1", "127.0.0.1"],
  ] as const) {
    const { store } = await joined();
    await store.transact((transaction) => {
      nodeTable.put(transaction, id, nodeRecord(id, { role }));
      recordUse(transaction, { id, key: "first" }, source);
    });
    assert.equal(twoAddressesOf(store, id)?.other, other);
  }
});
