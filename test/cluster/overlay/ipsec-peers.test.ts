import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { IpsecPeers } from "../../../src/cluster/overlay/ipsec-peers.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { seededRandom } from "../../network/cnm/deterministic.ts";

const [one, two] = ["192.0.2.1", "192.0.2.2"].map((vtep) => ({ vtep: parseAddress(vtep), epoch: "a" }));

test("remembers IPsec peers and the current key generation across a restart", async () => {
  assert.ok(one !== undefined && two !== undefined);
  const store = new MemoryStore();
  const random = seededRandom("peers");
  const clock = { now: () => 1_000_000 };
  const peers = new IpsecPeers(store, clock, random);
  const { epoch } = peers;
  peers.update([one, two]);
  peers.update([two]);
  assert.deepEqual([peers.revision, peers.all], [1, [one, two]]);
  peers.keepOnly(new Set([two.vtep]));
  await store.transact(() => {}); // flush pending writes
  const again = new IpsecPeers(store, clock, random);
  assert.deepEqual([again.epoch, again.all], [epoch, [two]]);
  again.update([{ ...two, epoch: "b" }, two]); // the second entry is stale
  assert.equal(again.epoch, epoch);
  again.renew();
  assert.deepEqual(again.all, [{ ...two, epoch: "b" }]);
  const renewed = again.epoch;
  again.clear();
  assert.deepEqual(again.all, []);
  assert.ok(epoch < renewed && renewed < again.epoch, "epochs increase even with a frozen clock");
});

test("rekeys at most once a minute when a peer reverts to an older IPsec key generation", () => {
  assert.ok(one !== undefined);
  let now = 1_000_000;
  const peers = new IpsecPeers(new MemoryStore(), { now: () => now }, seededRandom("peers"));
  const isRenewed = () => {
    const before = peers.epoch;
    peers.update([{ ...one, epoch: "f" }]);
    peers.update([one]);
    const renewed = peers.epoch > before;
    assert.equal(peers.all[0]?.epoch, renewed ? one.epoch : "f", "an epoch pair must never be reused");
    return renewed;
  };
  assert.deepEqual([isRenewed(), isRenewed()], [true, false]);
  now += 60_000;
  assert.ok(isRenewed());
});

test("rekeys once when a new IPsec peer can't be saved to the store", async () => {
  assert.ok(one !== undefined && two !== undefined);
  const store = new MemoryStore();
  let renewals = 0;
  const peers = new IpsecPeers(store, { now: () => 1_000_000 }, seededRandom("peers"), () => renewals++);
  peers.update([one]);
  const { epoch } = peers;
  await store.close();
  for (const hosts of [[two], [{ ...two, epoch: "b" }]]) {
    peers.update(hosts);
    await turn();
    assert.deepEqual([peers.epoch > epoch, renewals], [true, 1]);
  }
});
