import assert from "node:assert/strict";
import { test } from "node:test";
import { highestHonestTime } from "../../../../src/cluster/gossip/networkdb/bounded-clock.ts";
import type { NetworkDb } from "../../../../src/cluster/gossip/networkdb/index.ts";
import type { Message } from "../../../../src/cluster/gossip/networkdb/messages.ts";
import { decodeMessage, encodeMessage } from "../../../../src/cluster/gossip/networkdb/wire/codec.ts";
import { isWeftError } from "../../../../src/core/index.ts";
import { type RandomBelow, seededBelow } from "../../../support/seeded-random.ts";
import { allSee, bytes, clusterOf, seen } from "./cluster-fixture.ts";
import type { FakeCluster } from "./fake-cluster.ts";

const limits = { maxEntries: 2_000, maxNetworks: 100, maxQueued: 500, maxValueBytes: 1_000 };
/** Number of mutated messages, and of valid messages with implausible content. */
const messages = 52_000;

test(`${2 * messages} hostile messages do not crash a node, fill its memory or stop the cluster`, async () => {
  const cluster = await clusterOf(3, limits);
  for (const name of ["a", "b", "c"]) cluster.db(name).create("n1", "t", `k-${name}`, bytes(name));
  await cluster.time.run(2_000);
  const below = seededBelow(7);
  const a = cluster.db("a");
  for (let i = 0; i < messages; i++) {
    give(a, mutated(below, encodeMessage(plausible(below))), below);
    give(a, encodeMessage(absurd(below)), below);
    if (i % 500 === 0) await cluster.time.run(200);
  }
  await checkBounds(cluster);
  const { refused } = a.counters();
  for (const reason of [
    "malformed",
    "time-out-of-range",
    "unknown-node",
    "unknown-network",
    "too-long",
  ] as const)
    assert.ok(refused[reason] > 100, `${reason}: ${refused[reason]}`);
  assert.ok(cluster.warnings.length < 2_000, `${cluster.warnings.length} lines of log`);
  a.update("n1", "t", "k-a", bytes("still here"));
  await cluster.time.run(120_000);
  for (const name of ["a", "b", "c"]) assert.equal(seen(cluster.db(name))["k-a"], "still here", name);
  cluster.stop();
});

async function checkBounds(cluster: FakeCluster): Promise<void> {
  await cluster.time.run(1_000);
  for (const name of ["a", "b", "c"]) {
    const db = cluster.db(name);
    assert.deepEqual(
      db
        .nodes()
        .map((node) => node.name)
        .sort(),
      ["a", "b", "c"],
    );
    for (const { entries, queued } of db.status()) {
      assert.ok(entries <= limits.maxEntries, `${entries} entries`);
      assert.ok(queued <= 3 * limits.maxQueued, `${queued} queued`);
    }
    // The state holds the attachments of all three nodes, and their number is limited.
    assert.ok(db.localState(false).length < 3 * limits.maxNetworks * 300);
  }
}

function give(db: NetworkDb, message: Uint8Array, below: RandomBelow): void {
  if (below(4) === 0) db.mergeState(message, below(2) === 0);
  else
    try {
      db.received(message);
    } catch (error) {
      assert.ok(isWeftError(error, "GOSSIP_MALFORMED"), String(error));
    }
}

const nodes = ["b", "c", "a", "x"];
const networks = ["n1", "n1", "n1", "n2"];
const pick = <T>(below: RandomBelow, from: readonly T[]): T => {
  const found = from[below(from.length)];
  if (found === undefined) throw new RangeError("nothing to pick from");
  return found;
};

/** Returns a realistic message. Its mutations are more likely to pass the first checks than random bytes. */
function plausible(below: RandomBelow, depth = 0): Message {
  const node = pick(below, nodes);
  const network = pick(below, networks);
  const time = below(1_000);
  const kind = below(depth < 2 ? 6 : 3);
  if (kind === 0) return { kind: "node", change: "join", node, time };
  if (kind === 1) return { kind: "network", change: "join", node, network, time };
  if (kind === 2) return tableEvent(below, { node, network, time });
  const parts = Array.from({ length: below(4) }, () => encodeMessage(plausible(below, depth + 1)));
  if (kind === 3) return { kind: "compound", parts };
  if (kind === 4) {
    const payload = encodeMessage({ kind: "compound", parts });
    return { kind: "bulk-sync", time, unsolicited: below(2) === 0, node, networks: [network], payload };
  }
  const attachments = [{ network, node, time, leaving: below(2) === 0 }];
  return { kind: "push-pull", time, node, attachments };
}

function tableEvent(below: RandomBelow, place: { node: string; network: string; time: number }): Message {
  const change = pick(below, ["create", "update", "delete"] as const);
  const value = new Uint8Array(below(50)).fill(7);
  return {
    kind: "table",
    change,
    ...place,
    table: "t",
    key: `f${below(20)}`,
    value,
    residualSeconds: below(1_800),
  };
}

/** Returns a valid message with implausible times, names or sizes. */
function absurd(below: RandomBelow): Message {
  const times = [
    0,
    5,
    1_000,
    2 ** 42,
    highestHonestTime * 3,
    2 ** 53,
    2 ** 63,
    2 ** 64 - 2048,
    Number.MAX_SAFE_INTEGER,
  ];
  const time = pick(below, times);
  const node = pick(below, [...nodes, `unknown-${below(1e9)}`, "n".repeat(2_000)]);
  const network = pick(below, [...networks, `unknown-${below(1e9)}`, "n".repeat(2_000)]);
  const kind = below(6);
  if (kind === 0) return { kind: "node", change: pick(below, ["join", "leave"] as const), node, time };
  if (kind === 1)
    return {
      kind: "network",
      change: pick(below, ["join", "leave"] as const),
      node,
      network,
      time: below(1e6),
    };
  if (kind === 2)
    return {
      kind: "table",
      change: pick(below, ["create", "delete"] as const),
      node: pick(below, nodes),
      network: "n1",
      time: pick(below, [time, below(1e6)]),
      table: `t${below(1e9)}`,
      key: pick(below, ["k", `k${below(1e9)}`, "k".repeat(5_000)]),
      value: new Uint8Array(pick(below, [0, 10, 5_000])),
      residualSeconds: pick(below, [-(2 ** 31), -1, 0, 1, 2 ** 31 - 1]),
    };
  if (kind === 3) {
    // Compounds that are nested more deeply than any correct message.
    let parts = [encodeMessage({ kind: "node", change: "join", node: "b", time: 1 })];
    for (let i = 0; i < 20; i++) parts = [encodeMessage({ kind: "compound", parts })];
    return { kind: "compound", parts };
  }
  if (kind === 4) {
    const many = Array.from({ length: 50 }, () => `unknown-${below(1e9)}`);
    const payload = new Uint8Array(20);
    return { kind: "bulk-sync", time, unsolicited: true, node, networks: [...many, network], payload };
  }
  const attachments = Array.from({ length: 50 }, () => ({
    network: `unknown-${below(1e9)}`,
    node: pick(below, nodes),
    time: pick(below, [time, below(1e6)]),
    leaving: below(2) === 0,
  }));
  return { kind: "push-pull", time: pick(below, [time, 5]), node, attachments };
}

/** Returns the message with one to four changes: flipped bits, other bytes, truncation, repetition or insertion. */
function mutated(below: RandomBelow, message: Uint8Array): Uint8Array {
  let bytes: Uint8Array = Uint8Array.from(message);
  for (let i = below(4); i >= 0; i--) {
    const at = below(bytes.length);
    const how = below(5);
    if (how === 0) bytes[at] = (bytes[at] ?? 0) ^ (1 << below(8));
    else if (how === 1) bytes[at] = pick(below, [0, 1, 0x7f, 0x80, 0xff, below(256)]);
    else if (how === 2) bytes = bytes.slice(0, at);
    else if (how === 3) bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(below(bytes.length))]);
    else bytes = Buffer.concat([bytes.subarray(0, at), Uint8Array.of(below(256)), bytes.subarray(at)]);
  }
  return bytes;
}

test("messages with an implausible Lamport time have no effect", async () => {
  const cluster = await clusterOf(2);
  for (const time of [2 ** 53, 2 ** 64 - 2048, 2 ** 52]) {
    const base = { node: "b", network: "n1", time };
    cluster.db("a").received(encodeMessage({ kind: "network", change: "leave", ...base }));
    cluster.db("a").received(encodeMessage({ kind: "node", change: "leave", node: "b", time }));
    cluster.db("a").mergeState(encodeMessage({ kind: "push-pull", node: "b", time, attachments: [] }), false);
    const event = { kind: "table", change: "create", table: "t", key: "k", value: bytes("x") } as const;
    cluster.db("a").received(encodeMessage({ ...event, ...base, residualSeconds: 0 }));
  }
  assert.equal(cluster.db("a").counters().refused["time-out-of-range"], 12);
  cluster.db("b").create("n1", "t", "k", bytes("1"));
  await cluster.time.run(2_000);
  allSee(cluster, { k: "1" });
});

test("a tombstone with an implausible lifetime expires like all others", async () => {
  const cluster = await clusterOf(1, { tombstoneTime: 60_000 });
  cluster.start("b", "a");
  await cluster.time.run(5_000);
  const a = cluster.db("a");
  a.received(encodeMessage({ kind: "network", change: "join", node: "b", network: "n1", time: 1_000 }));
  for (const [i, residualSeconds] of [2 ** 31 - 1, -1, 0, 30].entries()) {
    const event = {
      kind: "table",
      change: "delete",
      node: "b",
      network: "n1",
      table: "t",
      key: `k${i}`,
    } as const;
    a.received(encodeMessage({ ...event, time: 5, value: bytes(""), residualSeconds }));
  }
  assert.equal(a.status()[0]?.entries, 4);
  await cluster.time.run(40_000);
  assert.equal(a.status()[0]?.entries, 3);
  await cluster.time.run(30_000);
  assert.equal(a.status()[0]?.entries, 0);
});

test("unsolicited answers and requests of unknown nodes cause no bulk sync", async () => {
  const cluster = await clusterOf(2);
  const a = cluster.db("a");
  const payload = encodeMessage({ kind: "compound", parts: [] });
  const before = a.counters().bulkSyncs;
  for (let i = 0; i < 1_000; i++)
    a.received(
      encodeMessage({
        kind: "bulk-sync",
        time: 1,
        unsolicited: true,
        node: `x${i}`,
        networks: ["n1"],
        payload,
      }),
    );
  assert.equal(a.counters().refused["unknown-node"], 1_000);
  a.received(
    encodeMessage({ kind: "bulk-sync", time: 1, unsolicited: false, node: "b", networks: ["n1"], payload }),
  );
  assert.equal(a.counters().bulkSyncs, before);
});

test("of a message with countless malformed parts only some are read", async () => {
  const cluster = await clusterOf(2);
  const a = cluster.db("a");
  const parts = new Array<Uint8Array>(100_000).fill(new Uint8Array(0));
  const entry = { kind: "table", change: "create", node: "b", network: "n1", table: "t", key: "k" } as const;
  const good = encodeMessage({ ...entry, time: 1_000, value: bytes("v"), residualSeconds: 0 });
  a.received(encodeMessage({ kind: "compound", parts: [...parts.slice(0, 8), good] }));
  assert.deepEqual(seen(a), { k: "v" });
  assert.equal(a.counters().refused.malformed, 8);
  assert.throws(() => a.received(encodeMessage({ kind: "compound", parts })), /more than 8 malformed/);
  assert.equal(a.counters().refused.malformed, 8 + 9);
  cluster.stop();
});

test("a hundred nodes that join at once cause one announcement of each network", async () => {
  const cluster = await clusterOf(2);
  const a = cluster.db("a");
  const timeNow = () => {
    const state = decodeMessage(a.localState(true));
    return state.kind === "push-pull" ? state.time : assert.fail();
  };
  await cluster.time.run(10_000);
  const before = timeNow();
  for (let i = 0; i < 100; i++) assert.equal(timeNow(), before);
  await cluster.time.run(5_000);
  assert.equal(timeNow(), before + 1);
  cluster.stop();
});

test("names with control characters are refused and not logged", async () => {
  const cluster = await clusterOf(2);
  const a = cluster.db("a");
  const forged = "x\u001b[2J\nall is lost";
  const entry = { kind: "table", change: "create", node: "b", network: "n1", table: "t", key: "k" } as const;
  const rest = { time: 1_000, value: bytes("v"), residualSeconds: 0 };
  a.received(encodeMessage({ ...entry, ...rest, key: forged }));
  a.received(encodeMessage({ ...entry, ...rest, table: forged }));
  a.received(encodeMessage({ kind: "network", change: "join", node: "b", network: forged, time: 1_000 }));
  assert.equal(a.counters().refused["invalid-name"], 3);
  a.received(encodeMessage({ kind: "node", change: "join", node: forged, time: 2 ** 52 }));
  a.received(encodeMessage({ ...entry, ...rest, time: 2 ** 50, network: forged }));
  assert.deepEqual(a.tables("n1"), []);
  assert.ok(cluster.warnings.length >= 2);
  for (const line of cluster.warnings) assert.doesNotMatch(line, /all is lost/);
  cluster.stop();
});

test("a push/pull names all networks of its sender, and a limited number of others", async () => {
  const cluster = await clusterOf(6);
  const a = cluster.db("a");
  for (const node of ["b", "c", "d", "e", "f"])
    for (let i = 0; i < 15_000; i++)
      a.received(
        encodeMessage({ kind: "network", change: "join", node, network: `of ${node} ${i}`, time: 1_000 }),
      );
  const state = decodeMessage(a.localState(false));
  assert.ok(state.kind === "push-pull");
  const attachments = [...state.attachments];
  assert.equal(attachments.length, 1 + 65_536);
  assert.deepEqual(attachments[0]?.node, "a");
  cluster.stop();
});
