import assert from "node:assert/strict";
import { test } from "node:test";
import { NetworkDb, type TableChange } from "../../../../src/cluster/gossip/networkdb/index.ts";
import { encodeMessage } from "../../../../src/cluster/gossip/networkdb/wire/codec.ts";
import { isWeftError } from "../../../../src/core/index.ts";
import { allSee, bytes, clusterOf, seen, tableEvents } from "./cluster-fixture.ts";
import { FakeCluster, goodConditions } from "./fake-cluster.ts";

test("all members of a network see what one node creates, updates and deletes", async () => {
  const cluster = await clusterOf(5);
  cluster.db("a").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  allSee(cluster, { k: "1" });
  cluster.db("a").update("n1", "t", "k", bytes("2"));
  await cluster.time.run(1_000);
  allSee(cluster, { k: "2" });
  assert.equal(cluster.db("c").get("n1", "t", "k")?.owner, "a");
  cluster.db("a").delete("n1", "t", "k");
  await cluster.time.run(1_000);
  allSee(cluster, {});
});

test("a write reaches some members at once, without waiting for the next gossip round", async () => {
  const cluster = await clusterOf(4, { gossipInterval: 1_000_000 });
  cluster.db("a").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(20);
  allSee(cluster, { k: "1" });
});

test("a value that is too long for a packet spreads without a bulk sync", async () => {
  const cluster = await clusterOf(6, { bulkSyncInterval: 1_000_000 });
  const value = "v".repeat(20_000);
  cluster.db("a").create("n1", "t", "k", bytes(value));
  await cluster.time.run(2_000);
  allSee(cluster, { k: value });
});

test("only the members of a network receive its entries", async () => {
  const cluster = await clusterOf(5);
  for (const name of ["a", "b"]) void cluster.db(name).joinNetwork("n2");
  await cluster.time.run(40_000);
  cluster.recorded.length = 0;
  cluster.db("a").create("n2", "secret", "k", bytes("only for n2"));
  await cluster.time.run(40_000);
  const receivers = new Set(
    cluster.recorded.flatMap(({ to, bytes }) => (Buffer.from(bytes).includes("only for n2") ? [to] : [])),
  );
  assert.deepEqual([...receivers].sort(), ["a", "b"]); // b also gossips the entry back to a
  assert.deepEqual(seen(cluster.db("b"), "n2", "secret"), { k: "only for n2" });
  assert.deepEqual([...cluster.db("e").members("n2")].sort(), ["a", "b"]);
  assert.throws(
    () => cluster.db("e").list("n2", "secret"),
    (e) => isWeftError(e, "TABLE_NETWORK_NOT_JOINED"),
  );
});

test("a node that joins a network has its entries when joinNetwork resolves", async () => {
  const cluster = await clusterOf(4);
  for (let i = 0; i < 2_000; i++) cluster.db("a").create("n1", "t", `k${i}`, bytes(`value ${i}`));
  await cluster.time.run(60_000);
  const { db } = cluster.start("z", "a");
  await cluster.time.run(4_000);
  let entries = 0;
  void db.joinNetwork("n1").then(() => {
    entries = db.list("n1", "t").length;
  });
  await cluster.time.run(1_000);
  assert.equal(entries, 2_000);
});

test("the timeout of a bulk sync applies to each message and not to the whole answer", async () => {
  const cluster = await clusterOf(2, { bulkSyncPieceBytes: 500, bulkSyncTimeout: 100 });
  for (let i = 0; i < 200; i++) cluster.db("a").create("n1", "t", `k${i}`, bytes("v".repeat(50)));
  await cluster.time.run(20_000);
  cluster.kill("b");
  await cluster.time.run(10_000);
  const { db } = cluster.start("z", "a");
  await cluster.time.run(4_000);
  cluster.conditions = { loss: 0, duplication: 0, delay: [10, 10] };
  let entries = 0;
  void db.joinNetwork("n1").then(() => {
    entries = db.list("n1", "t").length;
  });
  await cluster.time.run(3_000);
  assert.equal(entries, 200);
});

test("a node joins a network in time even if some members do not answer", async () => {
  const cluster = await clusterOf(6);
  cluster.db("f").create("n1", "t", "k", bytes("1"));
  const { db } = cluster.start("z", "a");
  await cluster.time.run(4_000);
  for (const name of ["a", "b", "c"]) cluster.kill(name);
  let isJoined = false;
  void db.joinNetwork("n1").then(() => {
    isJoined = true;
  });
  await cluster.time.run(1_000); // far less than the streams' timeout of 10 s
  assert.ok(isJoined);
  assert.deepEqual(seen(db), { k: "1" });
});

test("joinNetwork resolves without other members, and the node gets the entries of later members soon", async () => {
  const cluster = new FakeCluster(1, { bulkSyncInterval: 1_000_000 });
  const a = cluster.start("a").db;
  await a.joinNetwork("n1"); // resolves without any time passing
  a.create("n1", "t", "ka", bytes("1"));
  const b = cluster.start("b").db; // b does not know a yet
  await b.joinNetwork("n1");
  b.create("n1", "t", "kb", bytes("2"));
  await cluster.time.run(35_000); // includes a push/pull, by which each node learns the other's networks
  allSee(cluster, { ka: "1", kb: "2" });
});

test("nodes that join a network at the same time soon have each other's first entries", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const cluster = new FakeCluster(seed, { bulkSyncInterval: 1_000_000 });
    const names = ["a", "b", "c", "d", "e"];
    for (const name of names) cluster.start(name, "a");
    await cluster.time.run(5_000);
    for (const name of names) {
      const { db } = cluster.node(name);
      void db.joinNetwork("n1").then(() => db.create("n1", "t", name, bytes("1")));
      await cluster.time.run(seed);
    }
    await cluster.time.run(3_000);
    allSee(cluster, Object.fromEntries(names.map((name) => [name, "1"])));
    cluster.stop();
  }
});

test("all nodes agree on one value when two nodes write a key at the same time", async () => {
  const cluster = await clusterOf(6);
  cluster.partition({ a: 0, b: 0, c: 0, d: 1, e: 1, f: 1 });
  cluster.db("a").create("n1", "t", "k", bytes("of a"));
  cluster.db("f").create("n1", "t", "k", bytes("of f"));
  await cluster.time.run(100);
  cluster.heal();
  await cluster.time.run(40_000);
  allSee(cluster, { k: "of f" });
});

test("the winner of a tie writes its entry again, for libnetwork's nodes that kept the first version", async () => {
  const cluster = await clusterOf(2);
  cluster.db("b").create("n1", "t", "k", bytes("of b"));
  const event = { kind: "table", change: "create", node: "a", network: "n1", table: "t", key: "k" } as const;
  const tie = encodeMessage({ ...event, time: 1, value: bytes("of a"), residualSeconds: 0 });
  cluster.db("b").received(tie);
  assert.equal(cluster.db("b").counters().ties, 1);
  cluster.recorded.length = 0;
  await cluster.time.run(50);
  const sent = cluster.recorded.flatMap(({ to, bytes }) => (to === "a" ? tableEvents(bytes) : []));
  assert.deepEqual(
    sent.map(({ node, time, key }) => [node, time, key]),
    [["b", 2, "k"]],
  );
  allSee(cluster, { k: "of b" });
});

test("entries of a failed node are hidden until it returns", async () => {
  const cluster = await clusterOf(4);
  const changes: string[] = [];
  cluster.db("a").create("n1", "t", "ka", bytes("1"));
  cluster.db("d").create("n1", "t", "kd", bytes("2"));
  await cluster.time.run(1_000);
  cluster.db("a").watch({ table: "t" }, ({ change, key }) => changes.push(`${change} ${key}`));
  cluster.partition({ d: 1 });
  await cluster.time.run(30_000);
  assert.deepEqual(seen(cluster.db("a")), { ka: "1" });
  assert.deepEqual(seen(cluster.db("d")), { kd: "2" });
  cluster.heal();
  await cluster.time.run(5_000);
  allSee(cluster, { ka: "1", kd: "2" });
  assert.deepEqual(changes, ["created kd", "deleted kd", "created kd"]);
});

test("entries from both sides of a partition spread soon after it ends, before the periodic bulk sync", async () => {
  const cluster = await clusterOf(6, { bulkSyncInterval: 1_000_000 });
  cluster.partition({ d: 1, e: 1, f: 1 });
  await cluster.time.run(20_000);
  cluster.db("a").create("n1", "t", "ka", bytes("1"));
  cluster.db("f").create("n1", "t", "kf", bytes("2"));
  await cluster.time.run(60_000); // until both sides no longer gossip the entries
  cluster.heal();
  await cluster.time.run(10_000);
  allSee(cluster, { ka: "1", kf: "2" });
});

test("no entry of a live node disappears when another node returns after 30 s of isolation (moby#53141)", async () => {
  const cluster = await clusterOf(6);
  const names = [...cluster.nodes.keys()];
  for (const name of names) cluster.db(name).create("n1", "t", `k-${name}`, bytes(name));
  await cluster.time.run(2_000);
  const lost: string[] = [];
  for (const name of ["a", "b", "c", "d", "e"])
    cluster.db(name).watch({ network: "n1" }, (one) => {
      if (one.change === "deleted" && one.owner !== "f") lost.push(`${name} lost ${one.key}`);
    });
  cluster.partition({ f: 1 });
  await cluster.time.run(30_000);
  cluster.db("f").create("n1", "t", "k-new", bytes("meanwhile"));
  cluster.heal();
  await cluster.time.run(5_000);
  allSee(cluster, {
    ...Object.fromEntries(names.map((name) => [`k-${name}`, name])),
    "k-new": "meanwhile",
  });
  await cluster.time.run(120_000);
  assert.deepEqual(lost, []);
});

test("entries from before a node's restart disappear within one push/pull after its return", async () => {
  for (const rejoins of [true, false]) {
    const cluster = await clusterOf(4);
    for (const key of ["old", "kept", "changed"]) cluster.db("d").create("n1", "t", key, bytes("1"));
    await cluster.time.run(1_000);
    cluster.kill("d");
    await cluster.time.run(500); // too short for the others to detect the failure
    const { db } = cluster.start("d", "a");
    if (rejoins) {
      void db.joinNetwork("n1");
      db.create("n1", "t", "kept", bytes("1"));
      db.create("n1", "t", "changed", bytes("2"));
    }
    await cluster.time.run(30_000);
    const expected: Record<string, string> = rejoins ? { kept: "1", changed: "2" } : {};
    for (const name of ["a", "b", "c"]) assert.deepEqual(seen(cluster.db(name)), expected, name);
    if (rejoins) assert.deepEqual(seen(db), expected);
  }
});

test("a push/pull removes its sender from networks that it no longer lists", async () => {
  const cluster = await clusterOf(2);
  cluster.db("b").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  const a = cluster.db("a");
  const said = (time: number) => encodeMessage({ kind: "push-pull", time, node: "b", attachments: [] });
  a.mergeState(said(1), false); // older than the join, so it does not count
  assert.deepEqual(seen(a), { k: "1" });
  a.mergeState(said(1_000), false);
  assert.deepEqual(seen(a), {});
  assert.deepEqual(a.members("n1"), ["a"]);
});

test("a write right after joining a network is sent together with the join event", async () => {
  const cluster = await clusterOf(3);
  void cluster.db("a").joinNetwork("n2");
  void cluster.db("b").joinNetwork("n2");
  await cluster.time.run(2_000);
  cluster.conditions = { loss: 0, duplication: 0, delay: [50, 50] }; // streams take two delays here, packets one
  void cluster.db("c").joinNetwork("n2");
  cluster.db("c").create("n2", "t", "k", bytes("1"));
  await cluster.time.run(70);
  assert.deepEqual(seen(cluster.db("a"), "n2"), { k: "1" });
});

test("the entries of a node disappear when another node appears at its address", async () => {
  const cluster = await clusterOf(4, { tombstoneTime: 60_000 });
  cluster.db("d").create("n1", "t", "old", bytes("1"));
  await cluster.time.run(1_000);
  cluster.kill("d");
  const { port } = cluster.node("d");
  cluster.start("new-d", "a", port);
  await cluster.time.run(2_000); // detecting the failure takes at least 3 s
  assert.deepEqual(seen(cluster.db("a")), {});
  await cluster.time.run(60_000);
  for (const name of ["a", "b", "c"]) {
    assert.deepEqual(seen(cluster.db(name)), {}, name);
    assert.equal(
      cluster
        .db(name)
        .nodes()
        .find((node) => node.name === "new-d")?.state,
      "active",
    );
  }
  await cluster.time.run(20_000);
  assert.deepEqual([...cluster.db("a").nodes()].map(({ name }) => name).sort(), ["a", "b", "c", "new-d"]);
});

test("leaving a network deletes the node's entries everywhere, and all entries on the node itself", async () => {
  const cluster = await clusterOf(3);
  const changes: string[] = [];
  cluster.db("a").create("n1", "t", "ka", bytes("1"));
  cluster.db("b").create("n1", "t", "kb", bytes("2"));
  await cluster.time.run(1_000);
  cluster.db("a").watch({ network: "n1" }, ({ change, key }) => changes.push(`${change} ${key}`));
  cluster.db("a").leaveNetwork("n1");
  await cluster.time.run(2_000);
  assert.deepEqual(changes, ["created kb", "deleted kb"]);
  for (const name of ["b", "c"]) assert.deepEqual(seen(cluster.db(name)), { kb: "2" });
  assert.deepEqual([...cluster.db("c").members("n1")].sort(), ["b", "c"]);
  void cluster.db("a").joinNetwork("n1");
  await cluster.time.run(1_000);
  allSee(cluster, { kb: "2" });
});

test("leaving the cluster deletes the node's entries everywhere at once", async () => {
  const cluster = await clusterOf(4);
  cluster.db("d").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  cluster.db("d").leave();
  await cluster.time.run(50);
  for (const name of ["a", "b", "c"]) assert.deepEqual(seen(cluster.db(name)), {}, name);
  assert.equal(cluster.db("d").localState(false).length, 0); // any state would announce the node as present
  await cluster.leave("d");
  await cluster.time.run(60_000);
  for (const name of ["a", "b", "c"]) {
    assert.deepEqual(seen(cluster.db(name)), {}, name);
    assert.deepEqual(
      cluster
        .db(name)
        .nodes()
        .find((node) => node.name === "d")?.state,
      "left",
    );
  }
});

test("a node refutes a false leave event, and its entries return", async () => {
  const cluster = await clusterOf(3);
  cluster.db("c").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  const lie = encodeMessage({ kind: "node", change: "leave", node: "c", time: 1_000 });
  cluster.db("a").received(lie);
  cluster.db("b").received(lie);
  assert.deepEqual(seen(cluster.db("a")), {});
  await cluster.time.run(60_000);
  allSee(cluster, { k: "1" });
});

test("a node that never receives a false leave event about itself counts as active again after a while", async () => {
  const cluster = await clusterOf(2);
  cluster.db("b").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  cluster.conditions = { loss: 1, duplication: 0, delay: [1, 1] };
  cluster.db("a").received(encodeMessage({ kind: "node", change: "leave", node: "b", time: 500_000 }));
  await cluster.time.run(5_000);
  assert.deepEqual(seen(cluster.db("a")), {});
  cluster.conditions = goodConditions;
  await cluster.time.run(90_000);
  allSee(cluster, { k: "1" });
});

test("a deleted entry stays deleted when a node that missed the deletion returns after the tombstones have expired", async () => {
  const cluster = await clusterOf(4, { tombstoneTime: 60_000, leftNetworkTime: 65_000 });
  cluster.db("a").create("n1", "t", "zombie", bytes("1"));
  await cluster.time.run(1_000);
  cluster.partition({ d: 1 });
  await cluster.time.run(20_000);
  cluster.db("a").delete("n1", "t", "zombie");
  await cluster.time.run(300_000);
  assert.equal(cluster.db("a").status()[0]?.entries, 0);
  cluster.heal();
  await cluster.time.run(60_000);
  allSee(cluster, {});
});

test("any node may overwrite and delete any entry, and the last writer owns it", async () => {
  const cluster = await clusterOf(3);
  cluster.db("a").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(1_000);
  assert.throws(
    () => cluster.db("b").create("n1", "t", "k", bytes("2")),
    (e) => isWeftError(e, "TABLE_ENTRY_EXISTS"),
  );
  cluster.db("b").update("n1", "t", "k", bytes("2"));
  await cluster.time.run(1_000);
  allSee(cluster, { k: "2" });
  assert.equal(cluster.db("a").get("n1", "t", "k")?.owner, "b");
  cluster.db("c").delete("n1", "t", "k");
  await cluster.time.run(1_000);
  allSee(cluster, {});
  assert.throws(
    () => cluster.db("a").update("n1", "t", "k", bytes("3")),
    (e) => isWeftError(e, "TABLE_ENTRY_NOT_FOUND"),
  );
  cluster.db("a").create("n1", "t", "k", bytes("4"));
  await cluster.time.run(1_000);
  allSee(cluster, { k: "4" });
});

test("a watcher receives the existing entries and then the changes that match its filter", async () => {
  const cluster = await clusterOf(2);
  const told: Pick<TableChange, "change" | "table" | "key" | "value" | "previous">[] = [];
  const [a, b] = [cluster.db("a"), cluster.db("b")];
  b.create("n1", "driver-routes", "r1", bytes("via x"));
  b.create("n1", "t", "other", bytes("1"));
  a.create("n1", "driver-routes", "own", bytes("not told"));
  await cluster.time.run(1_000);
  const unwatch = a.watch({ network: "n1", table: "driver-routes" }, (one) => told.push(one));
  b.update("n1", "driver-routes", "r1", bytes("via y"));
  await cluster.time.run(1_000);
  b.delete("n1", "driver-routes", "r1");
  await cluster.time.run(1_000);
  unwatch();
  b.create("n1", "driver-routes", "r2", bytes("via z"));
  await cluster.time.run(1_000);
  assert.deepEqual(
    told.map(({ change, key, value, previous }) => [
      change,
      key,
      Buffer.from(value).toString(),
      previous && Buffer.from(previous).toString(),
    ]),
    [
      ["created", "r1", "via x", undefined],
      ["updated", "r1", "via y", "via x"],
      ["deleted", "r1", "via y", undefined],
    ],
  );
  assert.deepEqual([...a.tables("n1")].sort(), ["driver-routes", "t"]);
});

test("an exception of a watcher is logged, and changes that a watcher causes are reported in order", async () => {
  const cluster = await clusterOf(2);
  const [a, b] = [cluster.db("a"), cluster.db("b")];
  const told: string[] = [];
  a.watch({}, () => {
    throw new Error("watcher's own");
  });
  a.watch({}, ({ change, key }) => {
    if (change === "created" && key === "k1") a.leaveNetwork("n1");
  });
  a.watch({}, ({ change, key }) => told.push(`${change} ${key}`));
  b.create("n1", "t", "k1", bytes("1"));
  await cluster.time.run(1_000);
  assert.deepEqual(told, ["created k1", "deleted k1"]);
  assert.ok(cluster.warnings.some((warning) => warning.includes("watcher's own")));
});

test("invalid writes are refused with the right error codes", async () => {
  const cluster = await clusterOf(1, { maxValueBytes: 10, maxEntries: 1 });
  const a = cluster.db("a");
  const refused = (code: Parameters<typeof isWeftError>[1], task: () => unknown) =>
    assert.throws(task, (error) => isWeftError(error, code));
  refused("INVALID_TABLE_ENTRY", () => a.create("n1", "t", "", bytes("1")));
  refused("INVALID_TABLE_ENTRY", () => a.create("n1", "", "k", bytes("1")));
  refused("INVALID_TABLE_ENTRY", () => a.create("n1", "t", "\ud800", bytes("1")));
  refused("INVALID_TABLE_ENTRY", () => a.create("n1", "t", "k", bytes("12345678901")));
  refused("INVALID_TABLE_ENTRY", () => a.create("n1", "t", "k\0", bytes("1")));
  refused("INVALID_TABLE_ENTRY", () => a.joinNetwork(""));
  refused("INVALID_TABLE_ENTRY", () => a.joinNetwork("n\u001b[2J"));
  refused("TABLE_NETWORK_NOT_JOINED", () => a.create("n9", "t", "k", bytes("1")));
  refused("TABLE_ENTRY_NOT_FOUND", () => a.delete("n1", "t", "k"));
  a.create("n1", "t", "k", bytes("1"));
  refused("TABLE_FULL", () => a.create("n1", "t", "k2", bytes("1")));
});

test("a database needs a start before its other methods, and can be started only once", async () => {
  const cluster = await clusterOf(1);
  const log = { warn: () => {}, info: () => {} };
  const database = new NetworkDb({ timers: cluster.time, random: cluster.random, log });
  const membership = {
    self: "z",
    members: () => [],
    member: () => undefined,
    sendPacket: () => {},
    sendReliable: async () => {},
  };
  assert.throws(
    () => database.networks(),
    (error) => isWeftError(error, "DATABASE_NOT_RUNNING"),
  );
  database.start(membership);
  assert.throws(
    () => database.start(membership),
    (error) => isWeftError(error, "GOSSIP_ALREADY_STARTED"),
  );
  database.stop();
});
