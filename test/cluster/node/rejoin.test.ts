// The rule: a node that has lost its managers can be given an address of one, and keeps its identity and its containers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replaceEntries } from "../../store/replace-entries.ts";
import { MemoryHost } from "./memory-cluster.ts";
import { ServiceScene } from "./service-scene.ts";

/** Returns a cluster whose manager is off, and a further host without a cluster. */
async function withoutManager() {
  const scene = await ServiceScene.create(2);
  const { cluster } = scene;
  await scene.run(2, "box");
  await scene.host(1).powerOff();
  const other = new MemoryHost(cluster, 3);
  cluster.hosts.push(other);
  await cluster.during(other.start());
  const join = () =>
    cluster.during(scene.host(2).node.join({ manager: { host: other.address, port: 2377 } }));
  return { scene, cluster, other, join };
}

test("a worker follows its manager to the address that a user names, also after a restart", async () => {
  const { scene, cluster, other, join } = await withoutManager();
  const worker = scene.host(2);
  const { node } = worker.node.records.joined;
  await other.kill();
  await cluster.during(replaceEntries(other.store, [...scene.host(1).store.range("")]));
  other.isGossipPortTaken = true; // so that gossip cannot tell the worker
  await cluster.during(other.start());
  const own = { host: other.address, port: 2377 };
  await cluster.during(other.node.join({ manager: own, advertise: other.address }));
  await scene.pass(20);
  assert.equal(other.node.records.own?.address, other.address);
  assert.notEqual(other.node.manager.statusOf(node).state, "ready");

  assert.equal((await join()).node, node);
  await scene.pass(5);
  assert.equal(other.node.manager.statusOf(node).state, "ready");
  assert.equal(worker.controller.sandbox("box").endpoints().length, 1);
  await worker.kill();
  await cluster.during(worker.start());
  await scene.pass(20);
  assert.equal(other.node.manager.statusOf(node).state, "ready");
});

test("an address without a manager, or with another cluster's, is refused and changes nothing", async () => {
  const { scene, cluster, other, join } = await withoutManager();
  const { manager } = scene.host(2).node.records.joined;
  await assert.rejects(join(), { code: "MANAGER_UNREACHABLE" });
  await cluster.during(
    other.node.create({ pools: [], dataPort: 4789, gossipPort: 7946, advertise: other.address }),
  );
  await assert.rejects(join(), { code: "IN_CLUSTER" });
  assert.deepEqual(scene.host(2).node.records.joined.manager, manager);
});

test("a node that has its manager cannot join, and a host in no cluster needs a token", async () => {
  const scene = await ServiceScene.create(2);
  const manager = { host: scene.host(1).address, port: 2377 };
  for (const number of [1, 2])
    await assert.rejects(scene.cluster.during(scene.host(number).node.join({ manager })), {
      code: "IN_CLUSTER",
    });
  await scene.cluster.during(scene.host(2).node.leave({ force: true }));
  await assert.rejects(scene.host(2).node.join({ manager }), /--token is missing/);
});

test("a node that lacks nothing takes an address of its own without a token, and is not told to leave", async () => {
  const scene = await ServiceScene.create(2);
  const { node, address } = scene.host(2);
  const manager = { host: scene.host(1).address, port: 2377 };
  const join = (more = {}) => scene.cluster.during(node.join({ manager, ...more }));
  await assert.rejects(join(), /there is nothing to do$/);
  await assert.rejects(join({ token: "WEFT-1-other", dataPath: address }), /run weft cluster leave first/);
  assert.equal((await join({ dataPath: address })).dataPath, address);
});

test("a manager without a quorum is told how to go on, and not that all is well", async () => {
  const scene = await ServiceScene.create(3, 3);
  const join = () =>
    scene.cluster.during(scene.host(1).node.join({ manager: { host: "192.0.2.41", port: 2377 } }));
  await scene.host(3).kill();
  await assert.rejects(join(), /there is nothing to do$/);
  await scene.host(2).kill();
  await assert.rejects(join(), /run weft cluster restore on one/);
});
