import assert from "node:assert/strict";
import { test } from "node:test";
import type { Update } from "../../../src/cluster/gossip/messages.ts";
import { entryOf, signState, updateSince } from "../../../src/cluster/gossip/signed-state.ts";
import { signerOf } from "../../../src/cluster/gossip/signing-key.ts";
import { addressOf, GossipCluster, idOf, network, signingKeyOf } from "./gossip-cluster.ts";

test("a node that missed a few changes catches up without the whole list", async () => {
  const cluster = await GossipCluster.running();
  for (let i = 0; i < 1000; i++) cluster.node(0).set(network, `key${i}`, "x".repeat(500));
  await cluster.time.run(500);
  assert.deepEqual(cluster.view(2, 0), cluster.view(0, 0));
  const before = cluster.sent().bytes;
  cluster.isolate(2);
  for (let i = 0; i < 3; i++) {
    cluster.node(0).delete(network, `key${i}`);
    cluster.node(0).set(network, `new${i}`, "y");
    await cluster.time.run(150);
  }
  cluster.wire.heal();
  await cluster.time.run(6000);
  assert.deepEqual(cluster.view(2, 0), cluster.view(0, 0));
  assert.ok(cluster.sent().bytes - before < 30_000, "the list has 500 kB");
});

test("a relay cannot forge, alter, omit, delete or roll back another node's entries", async () => {
  const cluster = await GossipCluster.running();
  const signed = (signer: number, version: number, scope = network) => {
    const entries = new Map(["a", "b"].map((key) => [key, entryOf(key, "1")]));
    const state = signState(signerOf(signingKeyOf(signer)), { node: idOf(0), scope, version }, entries);
    return updateSince(state, undefined);
  };
  const real = signed(0, 100);
  const forgeries: readonly Update[] = [
    signed(2, 100),
    signed(0, 1),
    { ...real, head: { ...real.head, version: 101 } },
    { ...real, head: { ...signed(0, 100, idOf(77)).head, scope: network } },
    { ...real, changes: real.changes.slice(1) },
    { ...real, changes: [...real.changes, ["a", "2"]] },
    { ...real, isFull: false, changes: [["name", null]] },
  ];
  await cluster.node(0).close(); // so that it can't repair anything
  for (const update of [...forgeries, real]) {
    assert.deepEqual(cluster.view(1, 0), { name: "node0" });
    cluster.inject(2, 1, { type: "push", update });
    await cluster.time.run(100);
  }
  assert.deepEqual(cluster.view(1, 0), { a: "1", b: "1" });
  assert.deepEqual(cluster.warnings, [{ from: addressOf(2), reason: "invalid signature" }]);
});

test("accepts a relayed state once its signer's record arrives", async () => {
  const cluster = new GossipCluster(3);
  let members = new Map([...cluster.members].slice(0, 2));
  cluster.start(0, { name: "node0" }, { ...cluster.initOf(0), members: () => members });
  for (const number of [1, 2]) cluster.start(number, { name: `node${number}` });
  await cluster.time.run(10_000);
  await cluster.node(2).close();
  await cluster.time.run(10_000);
  assert.equal(cluster.view(0, 2), undefined);
  members = cluster.members;
  await cluster.time.run(6000);
  assert.deepEqual([cluster.view(0, 2), cluster.node(0).hasFailed(idOf(2))], [{ name: "node2" }, true]);
});

test("converges despite packet loss, duplication and reordering", async () => {
  const cluster = await GossipCluster.running(8);
  Object.assign(cluster.wire.conditions, { loss: 0.25, duplication: 0.2, delay: [1, 80] });
  for (let i = 0; i < 60; i++) {
    if (i % 7 === 0) cluster.node(i % 8).leaveNetwork(network);
    cluster.node(i % 8).set(network, `key${i % 5}`, String(i));
    await cluster.time.run(5);
  }
  await cluster.time.run(30_000);
  for (let observer = 0; observer < 8; observer++)
    for (let owner = 0; owner < 8; owner++)
      assert.deepEqual(cluster.view(observer, owner), cluster.view(owner, owner));
});

test("falls back to TCP if UDP is blocked", async () => {
  const cluster = await GossipCluster.running();
  cluster.wire.sendPacket = () => {};
  cluster.node(0).set(network, "name", "changed");
  await cluster.time.run(20_000);
  assert.deepEqual([cluster.view(1, 0), cluster.node(1).counters.failedProbes], [{ name: "changed" }, 0]);
});
