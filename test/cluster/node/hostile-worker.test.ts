// host3 is compromised: the attacker has root, and therefore the node certificate and the gossip key.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createSigningRequest } from "../../../src/cluster/certificates/index.ts";
import { gossipKeyOf } from "../../../src/cluster/endpoints/gossip-controller.ts";
import { Gossip } from "../../../src/cluster/gossip/index.ts";
import { nodeTable } from "../../../src/cluster/index.ts";
import { assignedTo, freeAll } from "../../../src/cluster/records/addresses.ts";
import { fabricIn, fabricTable, settingsKey } from "../../../src/cluster/records/cluster-records.ts";
import { ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { isWeftError, parseAddress } from "../../../src/core/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import { heartbeat, nodeInfo } from "../manager/manager-fixture.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { MemoryHost } from "../simulation/memory-cluster.ts";
import { dialInMemory } from "../simulation/memory-socket.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const key = (digit: number) => digit.toString(16).padStart(64, "0");

/** Replaces host3's daemon with a gossip member that can write arbitrary entries to `front`. */
async function hostileGossip(fixture: ServiceFixture, end: "stop" | "kill" = "stop") {
  const { cluster } = fixture;
  const { node, address, controller } = fixture.host(3);
  const network = controller.network("front").id;
  const { joined, fabric } = node.records;
  const members = node.records.all(nodeTable);
  await fixture.host(3)[end]();
  const gossip = new Gossip({
    node: joined.node,
    signingKey: joined.signingKey,
    environment: {
      timers: cluster.time,
      random: cluster.random,
      log: { warn: () => {} },
      wallClock: () => 0,
    },
    transport: cluster.network.transport({ address, port: 7946 }),
    keys: fabric?.keyring.keys.map(gossipKeyOf) ?? [],
    members: () => members,
    onChange: () => {},
  });
  gossip.start();
  await cluster.during(gossip.syncMembers());
  await cluster.during(gossip.joinNetwork(network));
  await fixture.pass(2);
  const write = (at: string, fields: object) => {
    const valid = {
      names: ["evil"],
      addresses: ["10.56.0.200"],
      macAddress: "02:00:00:00:00:01",
      vtep: address,
      epoch: "0".repeat(28),
    };
    gossip.set(network, at, JSON.stringify({ ...valid, ...fields }));
  };
  return { write, keys: () => gossip.replica.states(network).flatMap(({ entries }) => [...entries.keys()]) };
}

test("ignores forged container addresses that a malicious worker sends via gossip", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Constraints: ["node.hostname==host2"] });
  await fixture.run(1, "client");
  const { write } = await hostileGossip(fixture);
  const [service = assert.fail()] = fixture.host(1).node.records.all(virtualTable).values();
  const task = fixture.remotes(1).find(({ backend }) => backend) ?? assert.fail();
  const forgeries = [
    { vtep: "fd18::3" },
    { vtep: "192.0.2.2" },
    { addresses: ["fd00::1"] },
    { addresses: ["203.0.113.7"] },
    { addresses: task.addresses },
    { addresses: service.vips },
    { macAddress: task.macAddress },
    { epoch: "zzzz" },
    { epoch: "f".repeat(1100) },
  ];
  for (const round of [0, 1])
    for (const [i, forged] of forgeries.entries()) write(key(round * 16 + i), forged);
  await fixture.pass(12);
  assert.equal(fixture.resolves(1, "evil"), false);
  assert.equal(fixture.host(1).node.droppedEntries, forgeries.length * 2);
  assert.equal(
    fixture.cluster.log.filter((line) => /host1: ignoring endpoint gossip entry/.test(line)).length,
    5,
  );
  await fixture.run(1, "young");

  // Control case: this entry is valid, so it is accepted, but its claim to be a service backend is ignored.
  write(service.id, { backend: { service: service.id, weight: 100 } });
  await fixture.pass(1);
  assert.deepEqual([fixture.resolves(1, "evil"), fixture.backends(1)], [true, ["192.0.2.2 1"]]);
  assert.ok(fixture.remotes(1).every(({ id }) => id !== service.id));
});

test("keeps the most recently active load balancer backend when a worker advertises too many draining ones", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Replicas: 1, Constraints: ["node.hostname==host3"] });
  await fixture.run(1, "client");
  const [{ id: service } = assert.fail()] = fixture.host(1).node.records.all(virtualTable).values();
  const { write } = await hostileGossip(fixture, "kill");
  const publish = async (number: number, weight: number) => {
    const addressing = { addresses: [`10.56.0.20${number}`], macAddress: `02:00:00:00:00:0${number}` };
    write(key(number), { ...addressing, backend: { service, weight } });
    await fixture.pass(1);
    return fixture.remotes(1).flatMap(({ backend, addresses }) => (backend === undefined ? [] : addresses));
  };
  await publish(1, 0);
  assert.deepEqual((await publish(2, 1)).sort(), ["10.56.0.201", "10.56.0.202"]);
  assert.deepEqual(await publish(2, 0), ["10.56.0.202"]);
});

test("a worker cannot overwrite another node's endpoint by reusing its key", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.run(1, "client");
  await fixture.run(2, "box");
  const { write, keys } = await hostileGossip(fixture);
  for (const stolen of keys()) write(stolen, { vtep: "none" });
  await fixture.pass(1);
  assert.ok(fixture.resolves(1, "box") && fixture.resolves(2, "client"));
});

test("a node cut off from gossip keeps its tasks while it still sends heartbeats to the manager", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Replicas: 3 });
  await fixture.run(2, "box");
  const before = fixture.tasks();
  const { address } = fixture.host(2);
  fixture.cluster.network.partition((from, to) => from.address === address || to.address === address);
  await fixture.pass(30);
  assert.equal(fixture.host(1).node.isAlive(fixture.idOf(2)), false);
  assert.deepEqual(
    [fixture.tasks(), fixture.statusOf(2), fixture.resolves(1, "box")],
    [before, "ready", true],
  );
});

test("a worker cannot steal tasks or traffic by claiming another node's hostname or address", async () => {
  const fixture = await ServiceFixture.create();
  const nodeInfo = {
    Version: "",
    Address: "192.0.2.3",
    DataAddress: "192.0.2.3",
    Subnets: [],
    Mtu: 1500,
    HasEtcd: true,
  };
  const publish = (forged: object) =>
    fixture.cluster.during(
      fixture.host(3).node.managers.call(managerRoutes.update, { ...nodeInfo, Hostname: "host3", ...forged }),
    );
  await publish({ Hostname: "host2" });
  for (const forged of [{ DataAddress: "192.0.2.2" }, { Address: "192.0.2.1" }])
    await assert.rejects(publish(forged), /address \S+ is already in use by node host\d/);
  await fixture.serve("db", { Replicas: 3, Constraints: ["node.hostname==host2"] });
  assert.deepEqual(fixture.counts(), [0, 3, 0]);
});

test("rate-limits network reconfiguration when a worker keeps changing its reported MTU", async () => {
  const fixture = await ServiceFixture.create();
  const { controller } = fixture.host(2);
  const repair = controller.repair.bind(controller);
  let repairs = 0;
  controller.repair = async () => {
    repairs++;
    await new Promise<void>((resolve) => fixture.cluster.time.after(1000, resolve));
    return repair();
  };
  const id = fixture.idOf(3);
  await fixture.host(3).stop();
  for (let Mtu = 1420; Mtu >= 1400; Mtu--) {
    await fixture.cluster.during(fixture.manager.updateNodeInfo(id, { ...nodeInfo(3), Mtu }, "192.0.2.3"));
    await fixture.pass(1);
  }
  await fixture.pass(30);
  assert.equal(repairs, 2, "one repair for the first MTU and one for the last");
});

/** Returns an attacker that calls the manager from another host with host3's stolen credentials. */
function attackerOf(fixture: ServiceFixture) {
  const { cluster } = fixture;
  const member = fixture.host(3).node.records.joined;
  let { credentials } = member;
  const caller = { cluster, host: new MemoryHost(cluster, 99), life: new DaemonLife(cluster.time) };
  const connection = () =>
    new ManagerClient({
      dial: (options) => dialInMemory(caller, options),
      clock: caller.life.clock,
      address: member.manager,
      member: { ...member, credentials },
      isRemoved: () => false,
      heartbeatTimeout: 8000,
    });
  const renew = async () => {
    const { key, request } = await createSigningRequest();
    credentials = {
      ...credentials,
      key,
      certificate: (await connection().call(managerRoutes.renew, { SigningRequest: request })).Certificate,
    };
  };
  const succeeds = (work: Promise<unknown>) =>
    cluster.during(work).then(
      () => true,
      (error: unknown) => (isWeftError(error) ? false : Promise.reject(error)),
    );
  return {
    renews: () => succeeds(renew()),
    isAdmitted: () => succeeds(connection().call(managerRoutes.status)),
  };
}

test("CA rotation locks out an attacker who stole a node certificate", async () => {
  const fixture = await ServiceFixture.create();
  const attacker = attackerOf(fixture);
  assert.ok(await attacker.isAdmitted());
  await fixture.cluster.during(fixture.manager.rotation.advanceCa(true));
  await fixture.pass(20);
  assert.equal(await attacker.isAdmitted(), false);
  assert.equal(fixture.manager.rotation.awaitedNodes(), undefined);
});

test("reports a node whose stolen certificate was renewed, and removing it locks out the attacker", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster, manager } = fixture;
  const attacker = attackerOf(fixture);
  const [stolenKey] = manager.rotation.keys().keyring.keys;
  assert.ok(await attacker.renews());
  await fixture.pass(25);
  assert.match(
    (await new HostCluster(fixture.host(1).node).node("host3")).Message,
    /key was copied.* weft node rm/,
  );
  await cluster.during(manager.removeNode(fixture.idOf(3)));
  await fixture.pass(30);
  assert.deepEqual([await attacker.isAdmitted(), await attacker.renews()], [false, false]);
  assert.ok(!manager.rotation.keys().keyring.keys.includes(stolenKey));
});

for (const restarts of [false, true])
  test(`the manager relearns a node's real IP address after the node is given a forged one${restarts ? " and restarts" : ""}`, async (t) => {
    const fixture = await ServiceFixture.create();
    const { node, address, facts: host } = fixture.host(3);
    const bridge = parseAddress("172.17.0.1");
    host.localAddresses = [{ address }, { address: bridge }];
    const { id } = node.records.own ?? assert.fail();
    await fixture.pass(2);
    const forged = { ...nodeInfo(3), Address: restarts ? address : bridge, DataAddress: bridge };
    await fixture.manager.updateNodeInfo(id, forged);
    if (restarts) {
      // Block the correction, so that the daemon stops with the forged record on disk.
      const busy = t.mock.method(fixture.manager, "updateNodeInfo", () => Promise.reject(new Error("busy")));
      await fixture.pass(2);
      assert.equal(node.records.own?.vtep, bridge);
      await fixture.host(3).stop();
      busy.mock.restore();
      await fixture.cluster.during(fixture.host(3).start());
    }
    await fixture.pass(10);
    const record = fixture.manager.nodes().find((one) => one.id === id);
    assert.deepEqual([record?.address, record?.vtep], [address, address]);
  });

test("a node that missed the start of a CA rotation still trusts the new CA", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster, manager } = fixture;
  const { records } = fixture.host(3).node;
  cluster.block(fixture.host(3));
  await cluster.during(manager.rotation.advanceCa(true));
  await cluster.during(manager.heartbeat(fixture.idOf(3), { ...heartbeat, CasRevision: 1 }));
  await fixture.pass(5);
  const fabric = fabricIn(manager.store);
  assert.equal(fabric.cas.revision, 2);
  await records.apply({ Complete: false, Records: { [fabricTable.keyPrefix + settingsKey]: fabric } });
  await fixture.pass(6);
  assert.equal(records.joined.credentials.ca, manager.authority.ca);
});

test("a node whose address was claimed by another node reports it, and recovers once that node is removed", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster, manager } = fixture;
  const record = (node: number, address: number, vtep: number) =>
    manager.updateNodeInfo(fixture.idOf(node), {
      ...nodeInfo(node),
      Address: `192.0.2.${address}`,
      DataAddress: `192.0.2.${vtep}`,
    });
  // Give each record the other node's real address.
  await cluster.during(Promise.all([record(3, 99, 99), record(2, 98, 3), record(3, 99, 2)]));
  await fixture.pass(20);
  assert.match(
    fixture.statusOf(3),
    /^unready: .*out of date.* address 192.0.2.3 is already in use by node host2/,
  );
  await cluster.during(manager.removeNode(fixture.idOf(2)));
  await fixture.pass(20);
  assert.equal(fixture.statusOf(3), "ready");
});

test("a node gets its container IP allocations back after an attacker releases them", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster, manager } = fixture;
  await fixture.serve("web", { Replicas: 3 });
  const [overlay] = fixture.host(3).node.records.networks;
  const [subnet] = overlay?.subnets ?? [];
  assert.ok(overlay !== undefined && subnet !== undefined);
  const victim = fixture.idOf(3);
  const allocated = () => assignedTo(manager.store, overlay.id, victim, subnet.subnet).addresses.length;
  await cluster.during(manager.store.transact((transaction) => freeAll(transaction, overlay.id, victim)));
  assert.equal(allocated(), 0);
  await fixture.pass(10);
  assert.ok(allocated() > 0);
});
