// The attacker has the key of the gossip, so it can send any message in any node's name.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message, TableEvent } from "../../../../src/cluster/gossip/networkdb/messages.ts";
import { encodeMessage } from "../../../../src/cluster/gossip/networkdb/wire/codec.ts";
import { allSee, bytes, clusterOf, seen, tableEvents } from "./cluster-fixture.ts";
import type { FakeCluster } from "./fake-cluster.ts";

const hour = 3_600_000;
const strict = {
  maxTombstones: 8192,
  keepsDeletedValues: false,
  acceptsTable: (name: string) => name === "t",
  hasRoomFor: (_node: string, owned: number) => owned < 2048,
};

function forged(fields: Partial<TableEvent>): TableEvent {
  const place = { network: "n1", table: "t", key: "k" };
  const version = { node: "b", time: 5, value: bytes("forged"), residualSeconds: 1800 };
  return { kind: "table", change: "create", ...place, ...version, ...fields };
}

function send(cluster: FakeCluster, to: string, count: number, message: (i: number) => Message): void {
  const parts = Array.from({ length: count }, (_, i) => encodeMessage(message(i)));
  cluster.db(to).received(encodeMessage({ kind: "compound", parts }));
}

/** Returns the highest time that a node's clock follows now, and the highest that it accepts. */
function limitsOf(cluster: FakeCluster, name: string): readonly [number, number] {
  const now = Date.UTC(2026, 0) + cluster.time.monotonic() + (cluster.clockErrors.get(name) ?? 0);
  const ceiling = 2 ** 40 + Math.floor(now * 256);
  return [ceiling, ceiling + 2 ** 50];
}

/** Starts a, whose clock is five hours ahead, b, and c, whose clock is 40 days late. */
async function clusterWithWrongClocks(): Promise<FakeCluster> {
  const cluster = await clusterOf(3);
  cluster.clockErrors.set("a", 5 * hour).set("c", -40 * 24 * hour);
  return cluster;
}

test("all nodes accept each other's writes after their clocks were pushed, and so does a new node", async () => {
  const cluster = await clusterWithWrongClocks();
  for (const to of ["a", "b"]) {
    const times = [...Array.from({ length: 8191 }, (_, i) => (i + 1) * 2 ** 40), ...limitsOf(cluster, to)];
    send(cluster, to, times.length, (i) => forged({ change: "delete", key: "x", time: times[i] ?? 0 }));
    send(cluster, to, times.length, (i) => ({
      kind: "node",
      change: "join",
      node: "c",
      time: times[i] ?? 0,
    }));
  }
  cluster.start("d", "a");
  await cluster.time.run(5_000);
  void cluster.db("d").joinNetwork("n1");
  await cluster.time.run(2_000);
  for (const { name, db } of cluster.nodes.values()) db.create("n1", "t", name, bytes("1"));
  await cluster.time.run(2_000);
  allSee(cluster, { a: "1", b: "1", c: "1", d: "1" });
});

for (const owner of ["a", "b", "c"])
  for (const to of ["a", "b", "c"])
    test(`${owner} keeps control of its entry and its network after ${to} got the highest times`, async () => {
      const cluster = await clusterWithWrongClocks();
      const db = cluster.db(owner);
      db.create("n1", "t", "k", bytes("1"));
      await cluster.time.run(1_000);
      for (const time of limitsOf(cluster, to)) {
        send(cluster, to, 2, (i) => forged({ node: owner, time, key: i === 0 ? "k" : "made up" }));
        send(cluster, to, 1, () => ({ kind: "network", change: "leave", node: owner, network: "n1", time }));
      }
      await cluster.time.run(60_000);
      allSee(cluster, { k: "1" });
      db.update("n1", "t", "k", bytes("2"));
      await cluster.time.run(2_000);
      allSee(cluster, { k: "2" });
      db.leaveNetwork("n1");
      await cluster.time.run(2_000);
      for (const node of cluster.nodes.values()) assert.ok(!node.db.members("n1").includes(owner), node.name);
    });

test("a node takes back an entry that was overwritten in another name with the highest time", async () => {
  for (const to of ["a", "b", "c"]) {
    const cluster = await clusterWithWrongClocks();
    const b = cluster.db("b");
    b.create("n1", "t", "k", bytes("1"));
    await cluster.time.run(1_000);
    send(cluster, to, 1, () => forged({ node: "c", time: limitsOf(cluster, to)[1] }));
    for (let i = 0; i < 12; i++) {
      await cluster.time.run(5_000);
      if (b.get("n1", "t", "k") === undefined) b.create("n1", "t", "k", bytes("1"));
      else if (b.get("n1", "t", "k")?.owner !== "b") b.update("n1", "t", "k", bytes("1"));
    }
    allSee(cluster, { k: "1" });
  }
});

test("forged leaves of made-up networks do not keep a node off a real one", async () => {
  const cluster = await clusterOf(2, { maxNetworks: 100 });
  send(cluster, "a", 200, (i) => ({
    kind: "network",
    change: "leave",
    node: "b",
    network: `x${i}`,
    time: 5,
  }));
  void cluster.db("b").joinNetwork("n2");
  await cluster.time.run(10_000);
  assert.deepEqual([cluster.db("a").members("n1").length, cluster.db("a").members("n2")], [2, ["b"]]);
});

test("a refused event does not move the clock, and only the accepted table is stored", async () => {
  const cluster = await clusterOf(2, strict);
  for (const fields of [{ node: "x" }, { network: "x" }, { table: "x" }])
    send(cluster, "a", 1, () => forged({ ...fields, time: 1_000 }));
  cluster.db("a").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(100);
  assert.equal(cluster.recorded.flatMap((packet) => tableEvents(packet.bytes)).at(-1)?.time, 1);
  assert.deepEqual(cluster.db("a").tables("n1"), ["t"]);
  allSee(cluster, { k: "1" });
});

test("forged deletions take limited room, keep no values and hinder no write", async () => {
  const cluster = await clusterOf(2, { ...strict, maxEntries: 3000 });
  const value = new Uint8Array(500);
  for (const node of ["a", "b"])
    send(cluster, "a", 10_000, (i) => forged({ change: "delete", node, key: `${node}${i}`, value }));
  assert.equal(cluster.db("a").status()[0]?.entries, 8192);
  for (const { name, db } of cluster.nodes.values()) db.create("n1", "t", name, bytes("1"));
  await cluster.time.run(1_000);
  allSee(cluster, { a: "1", b: "1" });
  send(cluster, "a", 1, () => forged({ change: "delete", key: "b", time: 100 }));
  await cluster.time.run(1_000);
  allSee(cluster, { a: "1", b: "1" });
  const before = cluster.db("a").counters().syncBytesSent;
  await cluster.time.run(31_000);
  assert.ok(cluster.db("a").counters().syncBytesSent - before < 2_000_000);
  const events = cluster.recorded.flatMap((packet) => tableEvents(packet.bytes));
  const deletions = events.filter(({ change }) => change === "delete");
  assert.ok(deletions.length > 0 && deletions.every(({ value }) => value.length === 0));
});

test("forged entries cannot exceed a quota by replacing tombstones, and their owner soon has its room again", async () => {
  const cluster = await clusterOf(3, strict);
  for (const to of ["a", "c"]) {
    send(cluster, to, 5000, (i) => forged({ change: "delete", key: `${to}${i}` }));
    send(cluster, to, 5000, (i) => forged({ key: `${to}${i}`, time: 6 }));
    assert.equal(Object.keys(seen(cluster.db(to))).length, 2048);
  }
  cluster.db("b").create("n1", "t", "real", bytes("1"));
  await cluster.time.run(60_000);
  allSee(cluster, { real: "1" });
});

test("a node can write when other nodes have filled the network", async () => {
  const cluster = await clusterOf(2, { maxEntries: 10 });
  send(cluster, "a", 20, (i) => forged({ key: `${i}` }));
  cluster.db("a").create("n1", "t", "own", bytes("1"));
  assert.equal(Object.keys(seen(cluster.db("a"))).length, 11);
});

test("a node reads only so many items of one message", async () => {
  const cluster = await clusterOf(2, { maxParts: 3, maxAttachments: 2 });
  const db = cluster.db("a");
  assert.throws(() => send(cluster, "a", 5, (i) => forged({ key: `k${i}` })), /more than 3 items/);
  assert.deepEqual(Object.keys(seen(db)), ["k0", "k1", "k2"]);
  const { applied } = db.counters();
  const attachments = ["x", "y", "z"].map((network) => ({ network, node: "b", time: 5, leaving: false }));
  db.mergeState(encodeMessage({ kind: "push-pull", node: "b", time: 0, attachments }), false);
  assert.equal(db.counters().applied - applied, 2);
});
