// Nodes and halves of a cluster that lost each other, and find each other again without being told where.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bodyOf, encodeAlive, encodePing, wrapPacket } from "../../../../src/cluster/gossip/wire/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";

const nameOf = ({ membership }: TestNode) => membership.self;

/** Whether each node knows all of them as alive. Nodes that are gone may still be listed as suspect. */
const areUnited = (nodes: readonly TestNode[]) => () =>
  nodes.every((node) => nodes.every((other) => node.stateOf(nameOf(other)) === "alive"));

async function remove(cluster: TestCluster, node: TestNode, how: "leave" | "crash"): Promise<void> {
  if (how === "leave") await cluster.settle(node.membership.leave(5000));
  node.kill();
}

for (const how of ["leave", "crash"] as const)
  for (const seconds of [1, 60])
    test(`three of five nodes ${how} and return after ${seconds} s under new names: all unite`, async () => {
      const cluster = new TestCluster();
      const [n1, n2, ...leavers] = await cluster.startMany(5);
      assert.ok(n1 !== undefined && n2 !== undefined);
      for (const node of leavers) await remove(cluster, node, how);
      cluster.timers.advance(1000 * seconds);
      const back: TestNode[] = [];
      for (const { socketAddress } of leavers) {
        const node = cluster.start(`again${back.length}`, {}, socketAddress.address);
        if (back[0] !== undefined) await cluster.settle(node.membership.join([back[0].socketAddress]));
        back.push(node);
      }
      cluster.until("all are united", areUnited([n1, n2, ...back]), 15_000);
      cluster.until("the old names are gone", () => n1.membership.members().length === 5, 30_000);
      cluster.timers.advance(10_000);
      assert.deepEqual(n1.membership.gone(), [], "nobody looks for the old names any more");
      cluster.close();
    });

test("a node that restarts quickly and knows nobody is told by the next ping", async () => {
  const cluster = new TestCluster();
  const [, , ...others] = await cluster.startMany(5);
  cluster.node("n2").kill();
  const back = cluster.start("n2");
  cluster.until("it is back", areUnited([cluster.node("n1"), back, ...others]), 3000);
  cluster.close();
});

test("a node that died returns at another address at once, and its old address is forgotten", async () => {
  const cluster = new TestCluster();
  const [n1, , ...others] = await cluster.startMany(5);
  assert.ok(n1 !== undefined);
  cluster.node("n2").kill();
  const moved = cluster.start("n2", {}, "10.0.7.7");
  await cluster.settle(moved.membership.join([n1.socketAddress]));
  assert.equal(n1.membership.member("n2")?.address, "10.0.0.2"); // it may still be alive there
  const knows = (node: TestNode) => node.membership.member("n2")?.address === "10.0.7.7";
  cluster.until("all know the new address", () => [n1, moved, ...others].every(knows), 30_000);
  assert.deepEqual(n1.membership.gone(), []);
  cluster.close();
});

test("a late report does not bring a node back to an address that it has left", async () => {
  const cluster = new TestCluster();
  const [n1, n2] = await cluster.startMany(3);
  assert.ok(n1 !== undefined && n2 !== undefined);
  await remove(cluster, n2, "leave");
  const moved = cluster.start("n2", {}, "10.0.7.7");
  await cluster.settle(moved.membership.join([n1.socketAddress]));
  cluster.until("it is back", areUnited([n1, moved]), 5000);
  await remove(cluster, moved, "leave");
  const versions = Uint8Array.of(1, 5, 2, 0, 0, 0);
  const old = { node: "n2", incarnation: 1, address: Buffer.of(10, 0, 0, 2), port: 7946, versions };
  outsiderOf(cluster).send(n1, encodeAlive({ ...old, meta: Buffer.alloc(0) }));
  cluster.timers.advance(10);
  assert.equal(n1.stateOf("n2"), "left");
  cluster.close();
});

test("pings of outsiders cause one exchange a second, and their answers carry no broadcasts", async () => {
  const cluster = new TestCluster();
  const [n1] = await cluster.startMany(2);
  assert.ok(n1 !== undefined);
  const outsider = outsiderOf(cluster);
  n1.outbox = [Buffer.from("for members")];
  const source = { address: Buffer.of(10, 9, 9, 9), port: 7946 };
  for (let i = 0; i < 1000; i++) {
    outsider.send(n1, encodePing({ seqNo: i, node: "n1", source: { ...source, node: `outsider${i}` } }));
    cluster.timers.advance(3);
  }
  assert.ok(outsider.answers.length > 900);
  for (const answer of outsider.answers) assert.ok(!answer.includes("for members"));
  assert.ok(outsider.streams >= 3 && outsider.streams <= 4, `${outsider.streams} exchanges in 3 s`);
  cluster.close();
});

/** A host that sends single packets and accepts connections, but is no node. */
function outsiderOf(cluster: TestCluster) {
  const transport = cluster.network.transport({ address: parseAddress("10.9.9.9"), port: 7946 });
  const outsider = {
    answers: [] as Buffer[],
    streams: 0,
    send: ({ socketAddress }: TestNode, message: Buffer) =>
      transport.send(socketAddress, wrapPacket(undefined, bodyOf(message), false)),
  };
  transport.start({
    packet: (packet) => outsider.answers.push(packet),
    stream: (stream) => {
      outsider.streams++;
      stream.destroy();
    },
  });
  return outsider;
}
