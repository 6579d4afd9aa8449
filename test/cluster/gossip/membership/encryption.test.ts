import assert from "node:assert/strict";
import { test } from "node:test";
import { Keyring } from "../../../../src/cluster/gossip/index.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";

const key = (fill: number) => Buffer.alloc(32, fill);

async function encrypted(count: number) {
  const cluster = new TestCluster();
  const rings: Keyring[] = [];
  const nodes: TestNode[] = [];
  for (let i = 1; i <= count; i++) {
    const keyring = new Keyring([key(1)]);
    const node = cluster.start(`n${i}`, { keyring });
    const [first] = nodes;
    if (first !== undefined) await cluster.settle(node.membership.join([first.socketAddress]));
    rings.push(keyring);
    nodes.push(node);
  }
  return { cluster, nodes, rings };
}

test("a key rotation node by node loses no message", async () => {
  const { cluster, nodes, rings } = await encrypted(5);
  let sent = 0;
  const everybodySends = () => {
    for (const { membership } of nodes)
      for (const member of membership.members()) {
        if (member.name === membership.self) continue;
        membership.sendPacket(member, Buffer.from("m"));
        sent++;
      }
    cluster.timers.advance(300);
  };
  for (const step of [
    (ring: Keyring) => ring.install(key(2)),
    (ring: Keyring) => ring.use(key(2)),
    (ring: Keyring) => ring.remove(key(1)),
  ])
    for (const ring of rings) {
      step(ring);
      everybodySends();
    }
  cluster.timers.advance(60_000);
  const received = nodes.reduce((sum, node) => sum + node.received.length, 0);
  assert.equal(received, sent);
  for (const { membership } of nodes) {
    assert.equal(membership.counters.refused.undecryptable, 0);
    assert.equal(membership.counters.suspicions, 0);
  }
  cluster.close();
});

test("nodes without the key cannot join, and are logged at most once per second", async () => {
  const { cluster, nodes } = await encrypted(3);
  const [first] = nodes;
  assert.ok(first !== undefined);
  const plain = cluster.start("plain");
  const foreign = cluster.start("foreign", { keyring: new Keyring([key(9)]) });
  for (const intruder of [plain, foreign]) {
    await assert.rejects(
      cluster.settle(intruder.membership.join([first.socketAddress])),
      /closed|encrypt|key/,
    );
    const target = first.membership.member("n1") ?? assert.fail();
    for (let i = 0; i < 100; i++) intruder.membership.sendPacket(target, Buffer.from("hello"));
  }
  const before = first.warnings.length;
  cluster.timers.advance(500);
  assert.ok(first.membership.counters.refused.undecryptable >= 200);
  assert.ok(first.warnings.length - before <= 2);
  assert.deepEqual(first.received, []);
  assert.ok(first.sees(["n1", "n2", "n3"]));
  cluster.close();
});
