// Multi-manager tests on an in-memory cluster with a fake etcd.

import assert from "node:assert/strict";
import { test } from "node:test";
import { roleTimeoutWith } from "../../../src/cluster/node/quorum.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { MemoryStore, writeBatched } from "../../../src/core/store/index.ts";
import { EtcdHistory } from "../simulation/etcd-history.ts";
import { MemoryCluster, type MemoryHost } from "../simulation/memory-cluster.ts";

/** Creates a cluster with three managers and a worker. The first manager is the leader. */
async function threeManagers(seed = "several managers") {
  const cluster = new MemoryCluster(seed);
  const hosts = [await cluster.add(), await cluster.add(), await cluster.add(), await cluster.add()] as const;
  for (const host of hosts.slice(1, 3)) await cluster.during(hosts[0].node.setRole(idOf(host), "manager"));
  await cluster.time.run(2000);
  return { cluster, hosts };
}

function idOf({ node }: MemoryHost) {
  return node.records.joined.node;
}

function createNetwork(cluster: MemoryCluster, { node }: MemoryHost, name: string) {
  const request = { name, ipv6: false, internal: false, subnets: [], options: {}, labels: {} };
  return cluster.during(node.networks.create(request));
}

function networksOf({ controller }: MemoryHost): readonly string[] {
  return controller.networks().map(({ name }) => name);
}

async function leaderships(cluster: MemoryCluster, hosts: readonly MemoryHost[]) {
  const quorums = await cluster.during(Promise.all(hosts.map(({ node }) => node.quorum())));
  return quorums.map(({ leadership }) => leadership).sort();
}

test("a three-manager cluster elects a new leader after the leader crashes", async () => {
  const { cluster, hosts } = await threeManagers();
  const [one, two, three, worker] = hosts;
  assert.deepEqual(await leaderships(cluster, [one]), ["leader"]);
  await one.kill();
  await cluster.time.run(3000);
  assert.deepEqual(
    await leaderships(cluster, [two, three]),
    ["follower", "follower"],
    "the leader's lease has not expired yet",
  );
  await cluster.time.run(4000);
  assert.deepEqual(await leaderships(cluster, [two, three]), ["follower", "leader"]);
  await createNetwork(cluster, two, "front");
  await cluster.time.run(1000);
  assert.deepEqual(networksOf(worker), ["front"]);

  await three.powerOff();
  await assert.rejects(createNetwork(cluster, two, "refused"), { code: "NO_QUORUM" });
  assert.equal(
    (await cluster.during(worker.node.managers.at(idOf(two)).call(managerRoutes.status))).HasQuorum,
    false,
  );
  assert.deepEqual((await cluster.during(two.node.quorum())).silent.toSorted(), ["host1", "host3"]);

  for (const host of [one, three]) await cluster.during(host.start());
  await createNetwork(cluster, two, "back");
  await cluster.time.run(20_000);
  for (const host of hosts) assert.deepEqual(networksOf(host).toSorted(), ["back", "front"], host.name);
});

test("a leader isolated by a one-way partition catches up once the partition heals", async () => {
  const { cluster, hosts } = await threeManagers();
  const [one, two, three, worker] = hosts;
  for (const other of [two, three, worker]) cluster.cut(one, other, { oneWay: true });
  await cluster.time.run(10_000);
  assert.deepEqual(await leaderships(cluster, [one, two, three]), ["follower", "leader", "no quorum"]);
  await createNetwork(cluster, three, "front");
  await cluster.time.run(1000);
  assert.deepEqual([one.node.manager.networks().length, networksOf(worker)], [0, ["front"]]);
  cluster.heal();
  await cluster.time.run(10_000);
  assert.deepEqual(networksOf(one), ["front"]);
});

test("a worker that cannot reach the managers is still seen as alive via gossip", async () => {
  const { cluster, hosts } = await threeManagers();
  const [one, , , worker] = hosts;
  cluster.block(worker);
  await createNetwork(cluster, one, "front");
  await cluster.time.run(20_000);
  assert.deepEqual([networksOf(worker), one.node.isAlive(idOf(worker))], [[], true]);
  cluster.heal();
  await cluster.time.run(5000);
  assert.deepEqual(networksOf(worker), ["front"]);
});

test("the leader can be demoted to worker and promoted back to manager", async () => {
  const { cluster, hosts } = await threeManagers();
  const [one, two] = hosts;
  const voters = async () => (await cluster.during(two.node.quorum())).voters;
  await cluster.during(two.node.setRole(idOf(one), "worker"));
  await cluster.time.run(10_000);
  assert.deepEqual([await voters(), one.server, one.etcd.running], [2, undefined, undefined]);
  await cluster.during(two.node.setRole(idOf(one), "manager"));
  await cluster.add("manager");
  assert.equal(await voters(), 4);
});

test("two cluster simulations with the same random seed produce identical logs", async () => {
  const logOf = async (seed: string) => {
    const { cluster, hosts } = await threeManagers(seed);
    await hosts[0].powerOff();
    await cluster.time.run(20_000);
    await cluster.during(hosts[0].start());
    await cluster.time.run(10_000);
    return [...cluster.log, cluster.random.bytes(8).join()];
  };
  assert.deepEqual(await logOf("twice"), await logOf("twice"));
});

test("only managers may connect to the etcd peer port while the cluster has quorum", async () => {
  const { cluster, hosts } = await threeManagers();
  const [one, two, three, worker] = hosts;
  const peersOf = ({ node }: MemoryHost) => {
    const peers = node.overlay.tunnelEnds()?.etcd;
    return peers && `${peers.port} ${[...new Set(peers.managers)].sort()}`;
  };
  const guarded = "2378 192.0.2.2,192.0.2.3";
  assert.deepEqual([one, two, worker].map(peersOf), [guarded, "2378 192.0.2.1,192.0.2.3", undefined]);
  assert.deepEqual(worker.node.overlay.tunnelEnds()?.control?.ports, [2377, 2378, 7946]);
  const { sources } = one.node.manager;
  assert.equal(sources.get(idOf(two)), two.address);
  for (const source of ["198.51.100.2", "", "fe80::1%eth0"]) {
    sources.set(idOf(two), source).set(idOf(worker), "198.51.100.4");
    assert.equal(peersOf(one), source.startsWith("198") ? `${guarded},${source}` : guarded);
  }
  for (const other of [two, three]) cluster.cut(one, other);
  await cluster.time.run(29_000);
  assert.equal(peersOf(one), guarded);
  await cluster.time.run(20_000);
  assert.equal(peersOf(one), undefined);
  cluster.heal();
  await cluster.time.run(10_000);
  assert.equal(peersOf(one), guarded);
});

test("refuses to promote a worker while any manager is unreachable", async () => {
  const { cluster, hosts } = await threeManagers("silent voter");
  const [one, , three, worker] = hosts;
  await three.kill();
  await assert.rejects(
    cluster.during(one.node.setRole(idOf(worker), "manager")),
    /cannot reach manager host3\./,
  );
});

test("promotes an etcd learner to voter only after it has caught up", async () => {
  const cluster = new MemoryCluster("a slow learner");
  const [one, two] = [await cluster.add(), await cluster.add()];
  const voters = () => one.etcd.running?.members.all().filter(({ isLearner }) => !isLearner).length;
  await cluster.during(one.node.manager.updateNode(idOf(two), { role: "manager" }));
  await two.kill();
  await cluster.time.run(2000);
  for (let count = 0; count < 21; count++) await createNetwork(cluster, one, `network${count}`);
  two.etcd.backlog = new EtcdHistory(cluster.time);
  await cluster.during(two.start());
  await cluster.time.run(10_000);
  assert.deepEqual([one.etcd.running?.members.all().length, voters()], [2, 1]);
  two.etcd.backlog = undefined;
  await cluster.time.run(3000);
  assert.deepEqual([voters(), await leaderships(cluster, [one, two])], [2, ["follower", "leader"]]);
});

test("a single manager deletes the data left by an interrupted migration to etcd", async () => {
  const cluster = new MemoryCluster("killed move");
  const host = await cluster.add();
  const { node, credentials } = host.node.records.joined;
  await host.kill();
  const url = "https://192.0.2.1:2378";
  host.etcd.run({
    node,
    credentials,
    listen: url,
    peers: new Map([[node, url]]),
    newCluster: node,
    voters: [],
  });
  assert.notEqual(host.etcd.running, undefined);
  await cluster.during(host.start());
  await cluster.time.run(1000);
  assert.equal(host.etcd.running, undefined);
});

test("the timeout for promoting a node to manager grows with the size of the cluster state", async () => {
  for (const [count, size, seconds] of [
    [10, 1, 60],
    [3000, 1, 64],
    [5, 1_000_000, 68],
  ] as const) {
    const store = new MemoryStore();
    await writeBatched(
      store,
      Array.from({ length: count }, (_, at) => ({ key: `record/${at}`, value: "x".repeat(size) })),
    );
    assert.equal(await roleTimeoutWith(store), seconds * 1000);
  }
});
