// Tests cloned hosts, which share a node ID. The original host keeps the ID, and the clone gets an error
// explaining how to rejoin as a new node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { instanceTable } from "../../../src/cluster/membership/clones.ts";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { newId } from "../../../src/core/index.ts";
import { IdText } from "../../../src/core/store/index.ts";
import { replaceEntries } from "../../core/store/replace-entries.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { MemoryHost } from "../simulation/memory-cluster.ts";
import { dialInMemory } from "../simulation/memory-socket.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";
import { natAt } from "../wireguard/memory-wireguard.ts";

/** Starts a new host from a copy of another host's store. */
async function cloneOf({ cluster }: ServiceFixture, original: MemoryHost): Promise<MemoryHost> {
  const clone = new MemoryHost(cluster, cluster.hosts.length + 1);
  cluster.hosts.push(clone);
  await cluster.during(clone.start());
  await clone.kill();
  await cluster.during(replaceEntries(clone.store, [...original.store.range("")]));
  await cluster.during(clone.start());
  return clone;
}

function addressesOf(fixture: ServiceFixture): readonly string[] {
  return fixture.manager
    .nodes()
    .map(({ address }) => address)
    .sort();
}

for (const [what, managers, number] of [
  ["a worker", 1, 3],
  ["the only manager", 1, 1],
  ["one of three managers", 3, 2],
] as const)
  test(`rejects a host cloned from ${what} without disrupting the original node`, async () => {
    const fixture = await ServiceFixture.create(3, managers);
    const { cluster } = fixture;
    await fixture.serve("web", { Replicas: 3 });
    const [tasks, addresses] = [fixture.tasks(), addressesOf(fixture)];
    const clone = await cloneOf(fixture, fixture.host(number));
    for (let second = 0; second < 30; second++) {
      await fixture.pass(1);
      assert.deepEqual(addressesOf(fixture), addresses);
      assert.equal(fixture.statusOf(number), "ready");
    }
    assert.deepEqual(fixture.tasks(), [...tasks, []]);
    assert.match(
      clone.failingJobs().join("\n"),
      new RegExp(
        `clone of node host${number}, which is running at 192.0.2.${number}\\. .* weft cluster leave --force`,
      ),
    );
    assert.throws(() => clone.node.manager, { code: "NODE_CLONED" });

    await cluster.during(clone.node.leave({ force: true }));
    const token = fixture.manager.authority.joinToken("worker");
    const manager = { host: fixture.host(1).address, port: 2377 };
    await cluster.during(clone.node.join({ token, manager, advertise: clone.address }));
    await fixture.pass(5);
    assert.deepEqual(addressesOf(fixture), [...addresses, clone.address]);
    assert.deepEqual(fixture.tasks().slice(0, 3), tasks);
  });

test("rejects a cloned host behind the same NAT as the original node", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster } = fixture;
  const nat = natAt(1);
  cluster.wireguard.nats.set(fixture.host(3), nat);
  await fixture.pass(10);
  const cloning = cloneOf(fixture, fixture.host(3));
  cluster.wireguard.nats.set(fixture.host(4), nat);
  const clone = await cloning;
  await fixture.pass(30);
  assert.match(clone.failingJobs().join("\n"), /clone of node host3/);
  assert.deepEqual([fixture.statusOf(3), fixture.host(3).failingJobs()], ["ready", []]);
});

test("running cluster leave on a new clone doesn't remove the original node", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.pass(2);
  const clone = await cloneOf(fixture, fixture.host(3));
  await fixture.cluster.during(clone.node.leave({ force: true }));
  await fixture.pass(10);
  assert.equal(fixture.statusOf(3), "ready");
});

for (const end of ["powerOff", "stop"] as const)
  test(`a node that moves to another machine after a ${end} is not treated as a clone`, async () => {
    const fixture = await ServiceFixture.create();
    await fixture.pass(2);
    await fixture.host(3)[end]();
    const moved = await cloneOf(fixture, fixture.host(3));
    await fixture.pass(20);
    assert.match(
      moved.failingJobs().join("\n"),
      /address or interface 192.0.2.3 not found .* weft cluster join/,
    );
    const manager = { host: fixture.host(1).address, port: 2377 };
    await fixture.cluster.during(moved.node.join({ manager, advertise: moved.address }));
    await fixture.pass(20);
    assert.deepEqual(addressesOf(fixture), ["192.0.2.1", "192.0.2.2", moved.address]);
    assert.equal(fixture.statusOf(3), "ready");
    assert.deepEqual(moved.failingJobs(), []);
  });

test("a cloned host cannot take over a node's identity while the original daemon restarts", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.pass(2);
  const clone = await cloneOf(fixture, fixture.host(3));
  await fixture.pass(30);
  await fixture.host(3).stop();
  await fixture.pass(15);
  await assert.rejects(fixture.cluster.during(clone.node.managers.call(managerRoutes.addressesReported)), {
    code: "NODE_CLONED",
  });
  assert.equal(await fixture.cluster.during(clone.node.health()), undefined);
});

for (const restarts of [1, 2])
  test(`delayed heartbeats from an old daemon do not trigger clone detection (restarts: ${restarts})`, async () => {
    const fixture = await ServiceFixture.create();
    const [{ cluster }, host] = [fixture, fixture.host(3)];
    await fixture.pass(2);
    const life = new DaemonLife(cluster.time);
    const oldDaemon = new ManagerClient({
      dial: (options) => dialInMemory({ cluster, host, life }, options),
      clock: life.clock,
      address: host.node.records.joined.manager,
      member: host.node.records.joined,
      heartbeatTimeout: 8000,
      daemon: IdText.parse(instanceTable.get(fixture.manager.store, fixture.idOf(3))?.id),
      isRemoved: () => false,
    });
    for (let done = 0; done < restarts; done++) {
      await host.kill();
      await cluster.during(host.start());
      await fixture.pass(2);
    }
    const late = {
      Run: newId(cluster.random),
      Protocol: protocolVersion,
      KeysRevision: 0,
      CasRevision: 0,
      Released: [],
      NotReadyReason: "",
    };
    for (let sent = 0; sent < 3; sent++) {
      await cluster.during(oldDaemon.call(managerRoutes.heartbeat, late).catch(() => {})); // the response is ignored
      await fixture.pass(5);
    }
    assert.deepEqual([fixture.statusOf(3), host.failingJobs()], ["ready", []]);
  });
