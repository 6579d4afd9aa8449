import assert from "node:assert/strict";
import { test } from "node:test";
import { addressOf, GossipCluster, gossipKey, idOf, network } from "./gossip-cluster.ts";

test("replicates changes to a network's participants only", async () => {
  const cluster = await GossipCluster.running();
  cluster.node(2).leaveNetwork(network);
  cluster.node(0).set(network, "web", "1");
  cluster.node(0).delete(network, "name");
  await cluster.time.run(50);
  assert.deepEqual(
    [cluster.view(1, 0), cluster.view(1, 2), cluster.view(2, 0)],
    [{ web: "1" }, {}, undefined],
  );
  const joined = cluster
    .node(2)
    .joinNetwork(network)
    .then(() => cluster.view(2, 0));
  await cluster.time.run(50);
  assert.deepEqual(await joined, { web: "1" });
});

test("nodes that join a network simultaneously discover each other", async () => {
  const cluster = await GossipCluster.running();
  for (const number of [0, 1]) cluster.node(number).set(idOf(77), "key", "value");
  await cluster.time.run(400);
  for (const number of [0, 1])
    assert.equal(cluster.node(number).entriesOf(idOf(77), idOf(1 - number))?.size, 1);
});

test("a node that restarts with reused versions supersedes its old state and never shows a partial one", async () => {
  for (const changes of [0, 20]) {
    const cluster = await GossipCluster.running();
    for (let i = 0; i < changes; i++) {
      cluster.node(0).set(network, "old", String(i));
      await cluster.time.run(10);
    }
    await cluster.node(0).close();
    const names = new Set<string | undefined>();
    cluster.onChange = () => names.add(cluster.view(1, 0)?.name);
    cluster.start(0, { added: "1", name: "node0" });
    await cluster.time.run(2000);
    assert.deepEqual([cluster.view(1, 0), [...names]], [{ added: "1", name: "node0" }, ["node0"]]);
  }
});

test("finds a node that has moved although its record is out of date", async () => {
  const cluster = await GossipCluster.running();
  await cluster.node(0).close();
  await cluster.time.run(20_000);
  cluster.start(0, {}, cluster.initOf(0, 50));
  await cluster.time.run(2000);
  assert.deepEqual(
    [cluster.node(1).addressOf(idOf(0)), cluster.node(1).isAlive(idOf(0))],
    [addressOf(50), true],
  );
});

test("drops the entries of a node that leaves or is removed", async () => {
  const cluster = await GossipCluster.running();
  void cluster.node(1).leave();
  cluster.members.delete(idOf(2));
  void cluster.node(0).syncMembers();
  await cluster.time.run(100);
  assert.deepEqual([cluster.view(0, 1), cluster.view(0, 2)], [{}, undefined]);
  assert.ok(!cluster.node(0).isAlive(idOf(1)) && !cluster.node(0).isAlive(idOf(2)));
});

test("loses no messages during key rotation, and rejects the old key afterward", async () => {
  const cluster = await GossipCluster.running(2);
  const next = Buffer.alloc(32, 8);
  for (const keys of [[gossipKey, next], [next, gossipKey], [next]])
    for (const number of [0, 1]) {
      cluster.node(number).useKeys(keys);
      await cluster.time.run(2000);
    }
  assert.equal(cluster.warnings.length, 0);
  cluster.inject(9, 0, { type: "indirect-ping", node: idOf(1) });
  await cluster.time.run(10);
  assert.deepEqual(cluster.warnings, [
    { from: addressOf(9), reason: "not encrypted with a current gossip key" },
  ]);
});

test("refuses to publish more entries than peers accept", () => {
  const entries = Object.fromEntries(Array.from({ length: 2048 }, (_, i) => [i, ""]));
  const node = new GossipCluster(1).start(0, entries);
  assert.throws(() => node.set(network, "extra", ""), { code: "TABLE_FULL" });
});

test("three idle nodes send less than 850 bytes per second in total", async () => {
  const cluster = await GossipCluster.running();
  const before = cluster.sent();
  await cluster.time.run(60_000);
  const { bytes, packets } = cluster.sent();
  const headerBytes = 14 + 20 + 8; // Ethernet, IPv4 and UDP
  const rate = (bytes - before.bytes + (packets - before.packets) * headerBytes) / 60;
  assert.ok(rate < 850, `${rate} bytes per second`);
});
