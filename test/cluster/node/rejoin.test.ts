// A node that has lost its managers can rejoin at a new address, keeping its identity and containers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replaceEntries } from "../../core/store/replace-entries.ts";
import { MemoryHost } from "../simulation/memory-cluster.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Creates a cluster with a powered-off manager, plus a standalone host. */
async function withoutManager() {
  const fixture = await ServiceFixture.create(2);
  const { cluster } = fixture;
  await fixture.run(2, "box");
  await fixture.host(1).powerOff();
  const other = new MemoryHost(cluster, 3);
  cluster.hosts.push(other);
  await cluster.during(other.start());
  const join = () =>
    cluster.during(fixture.host(2).node.join({ manager: { host: other.address, port: 2377 } }));
  return { fixture, cluster, other, join };
}

test("a worker can rejoin a manager whose IP address has changed", async () => {
  const { fixture, cluster, other, join } = await withoutManager();
  const worker = fixture.host(2);
  const { node } = worker.node.records.joined;
  await other.kill();
  await cluster.during(replaceEntries(other.store, [...fixture.host(1).store.range("")]));
  other.isGossipPortTaken = true; // keep gossip from revealing the address
  await cluster.during(other.start());
  const own = { host: other.address, port: 2377 };
  await cluster.during(other.node.join({ manager: own, advertise: other.address }));
  await fixture.pass(20);
  assert.equal(other.node.records.own?.address, other.address);
  assert.notEqual(other.node.manager.statusOf(node).state, "ready");

  assert.equal((await join()).node, node);
  await fixture.pass(5);
  assert.equal(other.node.manager.statusOf(node).state, "ready");
  assert.equal(worker.controller.sandbox("box").endpoints().length, 1);
  await worker.kill();
  await cluster.during(worker.start());
  await fixture.pass(20);
  assert.equal(other.node.manager.statusOf(node).state, "ready");
});

test("a worker keeps its previous manager address when a rejoin fails", async () => {
  const { fixture, cluster, other, join } = await withoutManager();
  const { manager } = fixture.host(2).node.records.joined;
  await assert.rejects(join(), { code: "MANAGER_UNREACHABLE" });
  await cluster.during(
    other.node.create({ pools: [], dataPort: 4789, gossipPort: 7946, advertise: other.address }),
  );
  await assert.rejects(join(), { code: "IN_CLUSTER" });
  assert.deepEqual(fixture.host(2).node.records.joined.manager, manager);
});

test("rejects a join without a token unless the node is a disconnected cluster member", async () => {
  const fixture = await ServiceFixture.create(2);
  const manager = { host: fixture.host(1).address, port: 2377 };
  for (const number of [1, 2])
    await assert.rejects(fixture.cluster.during(fixture.host(number).node.join({ manager })), {
      code: "IN_CLUSTER",
    });
  await fixture.cluster.during(fixture.host(2).node.leave({ force: true }));
  await assert.rejects(fixture.host(2).node.join({ manager }), /--token is required/);
});

test("a node can set its data path address without leaving the cluster", async () => {
  const fixture = await ServiceFixture.create(2);
  const { node, address } = fixture.host(2);
  const manager = { host: fixture.host(1).address, port: 2377 };
  const join = (more = {}) => fixture.cluster.during(node.join({ manager, ...more }));
  await assert.rejects(join(), /nothing to do: .* does not need a new address$/);
  await assert.rejects(join({ token: "WEFT-1-other", dataPath: address }), /Run weft cluster leave first/);
  assert.equal((await join({ dataPath: address })).dataPath, address);
});

test("on a manager that has lost quorum, join suggests restoring a backup", async () => {
  const fixture = await ServiceFixture.create(3, 3);
  const join = () =>
    fixture.cluster.during(fixture.host(1).node.join({ manager: { host: "192.0.2.41", port: 2377 } }));
  await fixture.host(3).kill();
  await assert.rejects(join(), /nothing to do: .* does not need a new address$/);
  await fixture.host(2).kill();
  await assert.rejects(join(), /run weft cluster restore on one/);
});
