import assert from "node:assert/strict";
import { test } from "node:test";
import { addressOf, GossipCluster, idOf } from "./gossip-cluster.ts";

test("marks an unreachable node as failed, keeps its entries, and reconnects after the partition", async () => {
  const cluster = await GossipCluster.running();
  cluster.isolate(2);
  await cluster.time.run(4000);
  assert.deepEqual([cluster.node(0).isAlive(idOf(2)), cluster.node(0).hasFailed(idOf(2))], [false, false]);
  await cluster.time.run(4000);
  assert.deepEqual([cluster.node(0).hasFailed(idOf(2)), cluster.view(0, 2)], [true, { name: "node2" }]);
  cluster.wire.heal();
  await cluster.time.run(3000);
  assert.ok(cluster.node(0).isAlive(idOf(2)) && cluster.node(2).isAlive(idOf(0)));
});

test("pings through another peer when the direct path is down", async () => {
  const cluster = await GossipCluster.running();
  cluster.wire.partition((from, to) => ![from.address, to.address].includes(addressOf(1)));
  await cluster.time.run(20_000);
  assert.equal(cluster.node(0).counters.failedProbes, 0);
});

test("a node refutes a false suspicion", async () => {
  const cluster = await GossipCluster.running();
  const { replica } = cluster.node(1);
  const incarnation = replica.incarnationOf(idOf(0)) ?? assert.fail();
  cluster.inject(2, 1, { type: "suspect", node: idOf(0), incarnation });
  await cluster.time.run(50);
  assert.ok(cluster.node(1).isAlive(idOf(0)) && replica.incarnationOf(idOf(0)) !== incarnation);
});

test("backs off until slow responses no longer cause suspicion", async () => {
  const cluster = await GossipCluster.running();
  cluster.wire.conditions.delay = [800, 1200];
  await cluster.time.run(20_000);
  const { failedProbes } = cluster.node(0).counters;
  await cluster.time.run(30_000);
  assert.deepEqual(
    [cluster.node(0).counters.failedProbes, cluster.node(0).isAlive(idOf(1))],
    [failedProbes, true],
  );
});

test("ignores a ping meant for a previous owner of its address", async () => {
  const cluster = await GossipCluster.running();
  const pings = [1, 2].map((number) => cluster.node(0).ping({ id: idOf(number), address: addressOf(1) }));
  await cluster.time.run(5000);
  assert.deepEqual(await Promise.all(pings), [true, false]);
});

test("suspects nobody at 25% packet loss", async () => {
  const cluster = await GossipCluster.running(6);
  cluster.wire.conditions.loss = 0.25;
  await cluster.time.run(30_000);
  for (let number = 0; number < 6; number++) assert.equal(cluster.node(number).counters.failedProbes, 0);
});

test("a node whose own timers are late suspects nobody", async () => {
  const cluster = await GossipCluster.running(2);
  const after = cluster.time.after.bind(cluster.time);
  cluster.time.after = (delay, task) => after(delay + 500, task);
  cluster.isolate(1);
  while (cluster.node(0).counters.failedProbes === 0) await cluster.time.run(100);
  assert.ok(cluster.node(0).isAlive(idOf(1)));
});
