import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member, MembershipInit } from "../../../../src/cluster/gossip/index.ts";
import { isWeftError } from "../../../../src/core/index.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";

const code = (wanted: Parameters<typeof isWeftError>[1]) => (error: unknown) => isWeftError(error, wanted);
const names = (nodes: readonly TestNode[]) => nodes.map(({ membership }) => membership.self);

async function withCluster(
  count: number,
  work: (cluster: TestCluster, nodes: readonly TestNode[]) => Promise<void> | void,
  init: Partial<MembershipInit> = {},
): Promise<void> {
  const cluster = new TestCluster();
  try {
    const nodes = await cluster.startMany(count, init);
    cluster.until("all see all", () => nodes.every((node) => node.sees(names(nodes))), 10_000);
    await work(cluster, nodes);
  } finally {
    cluster.close();
  }
}

/** Returns the node with an index. Throws when there is none. */
function pick(nodes: readonly TestNode[], index: number): TestNode {
  const node = nodes[index];
  if (node === undefined) throw new Error(`no node ${index}`);
  return node;
}

test("nodes that join through one node find all others, and report each of them once", () =>
  withCluster(10, (_cluster, nodes) => {
    for (const { events, membership } of nodes) {
      const joined = events.filter((event) => event.startsWith("joined")).sort();
      const others = names(nodes).filter((name) => name !== membership.self);
      assert.deepEqual(joined, others.map((name) => `joined ${name}`).sort());
    }
    assert.ok(pick(nodes, 0).events.includes("merged state of n2 joining"));
    assert.ok(pick(nodes, 1).events.includes("merged state of n1 joining"));
  }));

test("a node that dies becomes suspect and then dead everywhere within the suspicion time", () =>
  withCluster(10, (cluster, nodes) => {
    const others = nodes.slice(1);
    pick(nodes, 0).kill();
    const isSuspect = () => others.some((node) => node.stateOf("n1") === "suspect");
    cluster.until("suspected", isSuspect, 12_000);
    cluster.until("dead", () => others.every((node) => node.stateOf("n1") === "dead"), 24_000);
    for (const { events } of others)
      assert.deepEqual(
        events.filter((event) => event.startsWith("gone")),
        ["gone n1"],
      );
  }));

test("a node that leaves is never dead, and may return with its name at another address", () =>
  withCluster(5, async (cluster, nodes) => {
    const [leaver, ...others] = nodes;
    assert.ok(leaver !== undefined);
    assert.equal(await cluster.settle(leaver.membership.leave(5000)), true);
    leaver.kill();
    cluster.timers.advance(2000);
    for (const node of others) assert.equal(node.stateOf("n1"), "left");
    const back = cluster.start("n1", {}, "10.0.9.9");
    await cluster.settle(back.membership.join([pick(others, 0).socketAddress]));
    cluster.until("back", () => others.every((node) => node.sees(names(nodes))), 10_000);
    assert.equal(pick(others, 0).membership.member("n1")?.address, "10.0.9.9");
  }));

test("a node without other members leaves at once", async () => {
  const cluster = new TestCluster();
  const node = cluster.start("n1");
  assert.equal(await cluster.settle(node.membership.leave(60_000)), true);
  cluster.close();
});

test("a restarted node refutes its death with a higher incarnation", () =>
  withCluster(5, async (cluster, nodes) => {
    const others = nodes.slice(1);
    pick(nodes, 0).kill();
    cluster.until("dead", () => others.every((node) => node.stateOf("n1") === "dead"), 40_000);
    const back = cluster.start("n1");
    await cluster.settle(back.membership.join([pick(others, 0).socketAddress]));
    cluster.until("back", () => [back, ...others].every((node) => node.sees(names(nodes))), 10_000);
    assert.ok(back.membership.incarnation > 1);
  }));

test("the halves of a partitioned cluster reunite", () =>
  withCluster(8, (cluster, nodes) => {
    const left = new Set(nodes.slice(0, 4).map(({ socketAddress }) => socketAddress.address));
    cluster.network.partition((from, to) => left.has(from.address) !== left.has(to.address));
    const sawOnly = (some: readonly TestNode[]) => () => some.every((node) => node.sees(names(some)));
    cluster.until("the left half is alone", sawOnly(nodes.slice(0, 4)), 60_000);
    cluster.until("the right half is alone", sawOnly(nodes.slice(4)), 60_000);
    cluster.timers.advance(60_000);
    cluster.network.heal();
    cluster.until("whole again", () => nodes.every((node) => node.sees(names(nodes))), 60_000);
  }));

test("indirect pings keep a node alive that one other node cannot reach", () =>
  withCluster(6, (cluster, nodes) => {
    const [a, b] = [pick(nodes, 0).socketAddress.address, pick(nodes, 1).socketAddress.address];
    cluster.network.partition(
      (from, to) => (from.address === a && to.address === b) || (from.address === b && to.address === a),
    );
    cluster.timers.advance(120_000);
    for (const node of nodes) assert.ok(node.sees(names(nodes)));
    assert.ok(nodes.every(({ membership }) => membership.counters.suspicions === 0));
  }));

test("repeated pings prevent most false suspicions when a quarter of the packets is lost", () =>
  withCluster(20, (cluster, nodes) => {
    cluster.network.conditions.loss = 0.25;
    const counted = () => {
      const sum = { probes: 0, failed: 0 };
      for (const { membership } of nodes) {
        sum.probes += membership.counters.probes;
        sum.failed += membership.counters.failedProbes;
      }
      return sum;
    };
    const before = counted();
    cluster.timers.advance(120_000);
    const after = counted();
    // With a single ping, 44 % would get no answer, and 7 % would not be reached indirectly either.
    assert.ok((after.failed - before.failed) / (after.probes - before.probes) < 0.02);
    for (const node of nodes) assert.equal(node.membership.members().length, 20);
  }));

test("pings over TCP keep nodes alive when all UDP packets are lost", () =>
  withCluster(3, (cluster, nodes) => {
    cluster.network.conditions.loss = 0;
    const send = cluster.network.sendPacket.bind(cluster.network);
    let lost = 0;
    cluster.network.sendPacket = () => {
      lost++;
    };
    cluster.timers.advance(60_000);
    cluster.network.sendPacket = send;
    assert.ok(lost > 100);
    for (const node of nodes) assert.ok(node.sees(names(nodes)));
    assert.ok(nodes.some(({ warnings }) => warnings.some((line) => line.includes("by TCP but not by UDP"))));
  }));

test("a second node with the same name is counted as a conflict and ignored", async () => {
  const cluster = new TestCluster();
  const [first] = await cluster.startMany(3);
  assert.ok(first !== undefined);
  const impostor = cluster.start("n2", {}, "10.0.5.5");
  await cluster.settle(impostor.membership.join([first.socketAddress]));
  cluster.timers.advance(5000);
  assert.equal(first.membership.member("n2")?.address, "10.0.0.2");
  assert.ok(first.membership.counters.refused.conflict > 0);
  cluster.close();
});

test("new meta reaches all nodes, and meta that is too long is not sent", () =>
  withCluster(5, (cluster, nodes) => {
    const [writer, ...others] = nodes;
    assert.ok(writer !== undefined);
    writer.meta = Buffer.from("zone=b");
    writer.membership.updateMeta();
    const metaOf = (node: TestNode) => Buffer.from(node.membership.member("n1")?.meta ?? []).toString();
    cluster.until("meta is known", () => others.every((node) => metaOf(node) === "zone=b"), 5000);
    for (const { events } of others) assert.ok(events.includes("updated n1"));
    writer.meta = Buffer.alloc(513);
    writer.membership.updateMeta();
    cluster.until("no meta is known", () => others.every((node) => metaOf(node) === ""), 5000);
    assert.ok(writer.warnings.includes("meta is too long and is not sent"));
  }));

test("user messages arrive by packet, by stream and by gossip, and too long ones are refused", () =>
  withCluster(4, async (cluster, nodes) => {
    const [a, b] = [pick(nodes, 0), pick(nodes, 1)];
    a.membership.sendPacket(
      b.membership.members().find(({ name }) => name === "n2") ?? assert.fail(),
      Buffer.from("p"),
    );
    const long = "x".repeat(100_000);
    await cluster.settle(
      a.membership.sendReliable(a.membership.member("n2") ?? assert.fail(), Buffer.from(long)),
    );
    a.outbox = [Buffer.from("gossip")];
    cluster.timers.advance(1000);
    assert.deepEqual(
      b.received.filter((text) => text !== "gossip").map((text) => text.length),
      [1, 100_000],
    );
    assert.ok(nodes.some(({ received }) => received.includes("gossip")));
    const to = a.membership.member("n2") ?? assert.fail();
    assert.throws(() => a.membership.sendPacket(to, Buffer.alloc(1400)), code("GOSSIP_TOO_LONG"));
    b.kill();
    await assert.rejects(
      cluster.settle(a.membership.sendReliable(to, Buffer.from("x"))),
      code("GOSSIP_UNREACHABLE"),
    );
  }));

test("join rejects when no node answers, or versions are incompatible", async () => {
  const cluster = new TestCluster();
  const node = cluster.start("n1");
  const nobody = { address: node.socketAddress.address, port: 1 };
  await assert.rejects(cluster.settle(node.membership.join([nobody])), code("GOSSIP_UNREACHABLE"));
  const other = cluster.start("n2", { delegateVersions: { min: 7, max: 9, current: 8 } });
  await assert.rejects(cluster.settle(other.membership.join([node.socketAddress])), code("GOSSIP_PROTOCOL"));
  assert.ok(node.sees(["n1"]) && other.sees(["n2"]));
  cluster.close();
});

test("refuseAlive keeps a node out", async () => {
  const cluster = new TestCluster();
  const hooks = { refuseAlive: ({ name }: Member) => (name === "n3" ? "no" : undefined) };
  const [first] = await cluster.startMany(3, { hooks });
  cluster.timers.advance(5000);
  assert.ok(first?.sees(["n1", "n2"]));
  cluster.close();
});

test("exceptions of the delegate are counted and do not stop membership", async () => {
  const cluster = new TestCluster();
  const fail = () => {
    throw new Error("broken");
  };
  const delegate = {
    meta: fail,
    received: fail,
    broadcasts: fail,
    localState: fail,
    mergeState: fail,
    joined: fail,
    gone: fail,
    updated: fail,
  };
  const nodes = await cluster.startMany(3, { delegate });
  cluster.until("all see all", () => nodes.every((node) => node.sees(["n1", "n2", "n3"])), 5000);
  assert.ok(nodes.every(({ membership }) => membership.counters.delegateFailures > 0));
  cluster.close();
});

test("a node refuses calls that its state does not allow", async () => {
  const cluster = new TestCluster();
  const node = cluster.start("n1");
  assert.throws(() => node.membership.start(), code("GOSSIP_ALREADY_STARTED"));
  await node.membership.close();
  await node.membership.close();
  await assert.rejects(node.membership.join([node.socketAddress]), code("GOSSIP_CLOSED"));
  await assert.rejects(node.membership.leave(1), code("GOSSIP_CLOSED"));
  assert.throws(() => node.membership.updateMeta(), code("GOSSIP_CLOSED"));
  for (const name of ["", "a\nb", "a\u202eb"]) assert.throws(() => cluster.start(name), code("INVALID_NAME"));
});

test("closing a node ends its pending operations at once", async () => {
  const cluster = new TestCluster();
  const [first, second] = await cluster.startMany(2);
  assert.ok(first !== undefined && second !== undefined);
  cluster.network.partition(() => true);
  const joining = first.membership.join([second.socketAddress]);
  const leaving = first.membership.leave(60_000);
  await first.membership.close();
  await assert.rejects(joining, code("GOSSIP_CLOSED"));
  assert.equal(await leaving, false);
  cluster.close();
});
