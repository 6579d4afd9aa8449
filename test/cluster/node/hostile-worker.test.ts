// host3 is compromised: the attacker has root, and therefore the node certificate and the gossip key.

import assert from "node:assert/strict";
import { hkdfSync } from "node:crypto";
import { test } from "node:test";
import { createSigningRequest } from "../../../src/cluster/identity/index.ts";
import { nodeTable } from "../../../src/cluster/index.ts";
import { assignedTo, freeAll } from "../../../src/cluster/manager/addresses.ts";
import { fabricIn, fabricTable, settingsKey } from "../../../src/cluster/manager/cluster-records.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { databaseOptions, membershipProfile } from "../../../src/cluster/node/endpoint-gossip.ts";
import { isWeftError, parseAddress } from "../../../src/core/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { Keyring, Membership, NetworkDb } from "../../../src/gossip/index.ts";
import { virtualTable } from "../../../src/services/records.ts";
import { facts, heartbeat } from "../manager/manager-fixture.ts";
import { DaemonLife } from "./daemon-life.ts";
import { MemoryHost } from "./memory-cluster.ts";
import { memoryConnection } from "./memory-connection.ts";
import { ServiceScene } from "./service-scene.ts";

const key = (digit: number) => digit.toString(16).padStart(64, "0");

/** Replaces host3's daemon with a gossip member that can write arbitrary entries to `front`. */
async function hostileGossip(scene: ServiceScene, end: "stop" | "kill" = "stop") {
  const { cluster } = scene;
  const { node, address, controller } = scene.host(3);
  const network = controller.network("front").id;
  const [secret = ""] = node.records.fabric?.keyring.keys ?? [];
  const name = node.records.joined.node;
  await scene.host(3)[end]();
  const environment = {
    timers: cluster.time,
    random: cluster.random,
    log: { warn: () => {}, info: () => {} },
  };
  const database = new NetworkDb(environment, {
    ...databaseOptions,
    maxKeyLength: 1024,
    maxValueBytes: 65_536,
  });
  const membership = new Membership({
    name,
    environment,
    transport: cluster.network.transport({ address, port: 7946 }),
    keyring: new Keyring([
      new Uint8Array(hkdfSync("sha256", Buffer.from(secret, "base64"), "", "weft gossip", 32)),
    ]),
    delegate: database,
    profile: membershipProfile,
  });
  membership.start();
  database.start(membership);
  await cluster.during(membership.join([{ address: scene.host(1).address, port: 7946 }]));
  await cluster.during(database.joinNetwork(network));
  await scene.pass(2);
  const write = (at: string, fields: object) => {
    const honest = {
      names: ["evil"],
      addresses: ["10.0.0.200"],
      macAddress: "02:00:00:00:00:01",
      vtep: address,
      epoch: "0".repeat(28),
    };
    const value = Buffer.from(JSON.stringify({ ...honest, ...fields }));
    if (database.get(network, "endpoints", at) === undefined)
      database.create(network, "endpoints", at, value);
    else database.update(network, "endpoints", at, value);
  };
  return { write, entries: () => database.list(network, "endpoints") };
}

test("drops forged entries, logs each reason once, and keeps starting containers", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Constraints: ["node.hostname==host2"] });
  await scene.run(1, "client");
  const { write } = await hostileGossip(scene);
  const [service = assert.fail()] = scene.host(1).node.records.all(virtualTable).values();
  const task = scene.remotes(1).find(({ backend }) => backend) ?? assert.fail();
  const lies = [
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
  for (const round of [0, 1]) for (const [i, lie] of lies.entries()) write(key(round * 16 + i), lie);
  write("k".repeat(600), {});
  await scene.pass(12);
  assert.equal(scene.finds(1, "evil"), false);
  assert.equal(scene.host(1).node.droppedEntries, lies.length * 2);
  assert.equal(scene.cluster.log.filter((line) => /host1: an entry .* does not count/.test(line)).length, 5);
  await scene.run(1, "young");

  // Control case: accepted, but only as a plain endpoint, even though it uses the service ID and claims to be
  // a backend.
  write(service.id, { backend: { service: service.id, weight: 100 } });
  await scene.pass(1);
  assert.deepEqual([scene.finds(1, "evil"), scene.backends(1)], [true, ["192.0.2.2 1"]]);
  assert.ok(scene.remotes(1).every(({ id }) => id !== service.id));
});

test("keeps the most recently active backend when a node has too many draining backends", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Replicas: 1, Constraints: ["node.hostname==host3"] });
  await scene.run(1, "client");
  const [{ id: service } = assert.fail()] = scene.host(1).node.records.all(virtualTable).values();
  const { write } = await hostileGossip(scene, "kill");
  const tell = async (number: number, weight: number) => {
    const place = { addresses: [`10.0.0.20${number}`], macAddress: `02:00:00:00:00:0${number}` };
    write(key(number), { ...place, backend: { service, weight } });
    await scene.pass(1);
    return scene.remotes(1).flatMap(({ backend, addresses }) => (backend === undefined ? [] : addresses));
  };
  await tell(1, 0);
  assert.deepEqual((await tell(2, 1)).sort(), ["10.0.0.201", "10.0.0.202"]);
  assert.deepEqual(await tell(2, 0), ["10.0.0.202"]);
});

test("a node restores its entry after another node overwrites it", async () => {
  const scene = await ServiceScene.create();
  await scene.run(1, "client");
  await scene.run(2, "box");
  const { write, entries } = await hostileGossip(scene);
  for (const entry of entries()) write(entry.key, { vtep: "none" });
  await scene.pass(30);
  assert.ok(scene.finds(1, "box") && scene.finds(2, "client"));
});

test("a node that gossip considers dead keeps its tasks and DNS names while it sends heartbeats", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Replicas: 3 });
  await scene.run(2, "box");
  const before = scene.tasks();
  const { address } = scene.host(2);
  scene.cluster.network.partition((from, to) => from.address === address || to.address === address);
  await scene.pass(30);
  assert.equal(scene.host(1).node.isAlive(scene.idOf(2)), false);
  assert.deepEqual([scene.tasks(), scene.statusOf(2), scene.finds(1, "box")], [before, "ready", true]);
});

test("a worker cannot steal tasks or traffic by claiming another node's hostname or address", async () => {
  const scene = await ServiceScene.create();
  const facts = {
    Version: "",
    Address: "192.0.2.3",
    DataAddress: "192.0.2.3",
    Subnets: [],
    Mtu: 1500,
    HasEtcd: true,
  };
  const tell = (lie: object) =>
    scene.cluster.during(
      scene.host(3).node.managers.call(managerRoutes.update, { ...facts, Hostname: "host3", ...lie }),
    );
  await tell({ Hostname: "host2" });
  for (const lie of [{ DataAddress: "192.0.2.2" }, { Address: "192.0.2.1" }])
    await assert.rejects(tell(lie), /node host\d has its address/);
  await scene.serve("db", { Replicas: 3, Constraints: ["node.hostname==host2"] });
  assert.deepEqual(scene.counts(), [0, 3, 0]);
});

test("throttles the reconciliation caused by a worker with a flapping MTU", async () => {
  const scene = await ServiceScene.create();
  const { controller } = scene.host(2);
  const repair = controller.repair.bind(controller);
  let repairs = 0;
  controller.repair = async () => {
    repairs++;
    await new Promise<void>((resolve) => scene.cluster.time.after(1000, resolve));
    return repair();
  };
  const id = scene.idOf(3);
  await scene.host(3).stop();
  for (let Mtu = 1420; Mtu >= 1400; Mtu--) {
    await scene.cluster.during(scene.manager.updateFacts(id, { ...facts(3), Mtu }, "192.0.2.3"));
    await scene.pass(1);
  }
  await scene.pass(30);
  assert.equal(repairs, 2, "one repair for the first MTU and one for the last");
});

/** Returns an attacker that calls the manager from another host with host3's stolen credentials. */
function thiefOf(scene: ServiceScene) {
  const { cluster } = scene;
  let { credentials } = scene.host(3).node.records.joined;
  const caller = { cluster, host: new MemoryHost(cluster, 99), life: new DaemonLife(cluster.time) };
  const connection = () =>
    memoryConnection({ ...caller, address: parseAddress("192.0.2.1"), credentials, isRemoved: () => false });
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
    confirms: (CasRevision: number) =>
      succeeds(connection().call(managerRoutes.heartbeat, { ...heartbeat, CasRevision })),
  };
}

/** Confirms host3's address as an operator would, unblocking the CA rotation. */
async function confirmHost3(scene: ServiceScene): Promise<void> {
  const { manager } = scene;
  assert.equal(manager.rotation.awaitedNodes()?.[0]?.addresses?.other, "192.0.2.99");
  await scene.cluster.during(manager.updateNode(scene.idOf(3), { confirmedAddress: scene.host(3).address }));
  await scene.pass(30);
}

test("CA rotation locks out a stolen certificate and completes once an operator confirms the node's address", async () => {
  const scene = await ServiceScene.create();
  const thief = thiefOf(scene);
  assert.ok(await thief.isAdmitted());
  await scene.cluster.during(scene.manager.rotation.turnCa(true));
  await scene.pass(20);
  assert.equal(await thief.isAdmitted(), false);
  await confirmHost3(scene);
  assert.equal(scene.manager.rotation.awaitedNodes(), undefined);
});

test("CA rotation locks out an attacker who keeps renewing a stolen certificate, and rotates cluster keys", async () => {
  const scene = await ServiceScene.create();
  const thief = thiefOf(scene);
  const [stolenKey] = scene.manager.rotation.keys().keyring.keys;
  assert.ok((await thief.renews()) && (await thief.isAdmitted()));
  await scene.cluster.during(scene.manager.rotation.turnCa(true));
  for (let i = 0; i < 30; i++) {
    await thief.renews();
    await scene.pass(0.1);
  }
  await scene.pass(30);
  assert.deepEqual(
    [await thief.isAdmitted(), await thief.renews(), scene.statusOf(3)],
    [false, false, "ready"],
  );
  await confirmHost3(scene);
  assert.ok(!scene.manager.rotation.keys().keyring.keys.includes(stolenKey));
  assert.deepEqual(scene.manager.rotation.keys().lagging, []);
});

test("the new CA stays inactive while an attacker impersonates an offline node", async () => {
  const scene = await ServiceScene.create();
  const thief = thiefOf(scene);
  const cas = () => fabricIn(scene.manager.store).cas;
  const [former] = cas().keys;
  await scene.host(3).stop();
  assert.ok((await thief.renews()) && (await thief.renews()));
  await scene.cluster.during(scene.manager.rotation.turnCa(true));
  for (let seconds = 0; seconds < 180; seconds += 3) {
    assert.ok(await thief.confirms(cas().revision));
    await scene.pass(3);
  }
  assert.equal(scene.manager.rotation.addressesToConfirm(scene.idOf(3))?.other, scene.host(3).address);
  assert.equal(cas().keys[0], former);
  await scene.cluster.during(scene.host(3).start());
  await scene.pass(60);
  await confirmHost3(scene);
  assert.deepEqual([await thief.isAdmitted(), scene.statusOf(3), cas().keys.length], [false, "ready", 1]);
});

test("a node reclaims its identity after an attacker renews its certificate", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Replicas: 3 });
  const before = scene.tasks();
  const thief = thiefOf(scene);
  assert.ok(await thief.renews());
  await scene.pass(25);
  assert.deepEqual([await thief.isAdmitted(), scene.statusOf(3), scene.tasks()], [false, "ready", before]);
});

test("an attacker cannot take over a node whose address changed since its last renewal", async () => {
  const scene = await ServiceScene.create();
  const thief = thiefOf(scene);
  const { node, credentials } = scene.host(3).node.records.joined;
  assert.ok(await thief.renews());
  await scene.host(3).stop();
  await scene.pass(11);
  assert.ok(await thief.isAdmitted());
  const moved = {
    cluster: scene.cluster,
    host: new MemoryHost(scene.cluster, 33),
    life: new DaemonLife(scene.cluster.time),
  };
  const connection = memoryConnection({
    ...moved,
    address: parseAddress("192.0.2.1"),
    credentials,
    isRemoved: () => false,
  });
  await assert.rejects(
    scene.cluster.during(connection.call(managerRoutes.heartbeat, heartbeat)),
    /two machines have keys of this node/,
  );
  assert.deepEqual([await thief.isAdmitted(), await thief.renews()], [false, false]);
  assert.ok(nodeTable.has(scene.manager.store, node));
  const confirmed = scene.manager.updateNode(node, { confirmedAddress: parseAddress("192.0.2.99") });
  await assert.rejects(scene.cluster.during(confirmed), /two machines have keys/);
  assert.match(
    (await new HostCluster(scene.host(1).node).node("host3")).Message,
    /^two machines have its keys/,
  );
});

for (const restarts of [false, true])
  test(`a node corrects a forged address in its record, even if it owns that address${restarts ? " and restarts" : ""}`, async (t) => {
    const scene = await ServiceScene.create();
    const { node, address, facts: host } = scene.host(3);
    const bridge = parseAddress("172.17.0.1");
    host.ownAddresses = [{ address }, { address: bridge }];
    const { id } = node.records.own ?? assert.fail();
    await scene.pass(2);
    const lie = { ...facts(3), Address: restarts ? address : bridge, DataAddress: bridge };
    await scene.manager.updateFacts(id, lie);
    if (restarts) {
      // Block the correction, so that the daemon stops with the forged record on disk.
      const busy = t.mock.method(scene.manager, "updateFacts", () => Promise.reject(new Error("busy")));
      await scene.pass(2);
      assert.equal(node.records.own?.vtep, bridge);
      await scene.host(3).stop();
      busy.mock.restore();
      await scene.cluster.during(scene.host(3).start());
    }
    await scene.pass(10);
    const record = scene.manager.nodes().find((one) => one.id === id);
    assert.deepEqual([record?.address, record?.vtep], [address, address]);
  });

test("a node trusts the new CA before renewing, even if an attacker acknowledged the first rotation step", async () => {
  const scene = await ServiceScene.create();
  const { cluster, manager } = scene;
  const { records } = scene.host(3).node;
  cluster.block(scene.host(3));
  await cluster.during(manager.rotation.turnCa(true));
  await cluster.during(manager.heartbeat(scene.idOf(3), { ...heartbeat, CasRevision: 1 }));
  await scene.pass(5);
  const fabric = fabricIn(manager.store);
  assert.equal(fabric.cas.revision, 2);
  await records.take({ Complete: false, Records: { [fabricTable.folder + settingsKey]: fabric } });
  await scene.pass(6);
  assert.equal(records.joined.credentials.ca, manager.authority.ca);
});

test("forged node addresses block CA rotation, and nodes report why they cannot correct them", async () => {
  const scene = await ServiceScene.create();
  const { cluster, manager } = scene;
  const record = (node: number, address: number, vtep: number) =>
    manager.updateFacts(scene.idOf(node), {
      ...facts(node),
      Address: `192.0.2.${address}`,
      DataAddress: `192.0.2.${vtep}`,
    });
  // Give each record the other node's real address.
  await cluster.during(Promise.all([record(3, 99, 99), record(2, 98, 3), record(3, 99, 2)]));
  await cluster.during(manager.rotation.turnCa(true));
  await scene.pass(20);
  assert.deepEqual(
    manager.rotation
      .awaitedNodes()
      ?.map(({ node }) => node.hostname)
      .sort(),
    ["host2", "host3"],
  );
  assert.match(scene.statusOf(3), /^unready: .*wrong record.* node host2 has its address 192.0.2.3/);
  await cluster.during(manager.removeNode(scene.idOf(2)));
  await scene.pass(20);
  assert.deepEqual([manager.rotation.awaitedNodes(), scene.statusOf(3)], [undefined, "ready"]);
});

test("nodes report their addresses again before the old CA is dropped, even if unchanged", async (t) => {
  const scene = await ServiceScene.create(2);
  const { cluster, manager } = scene;
  await scene.pass(5);
  const steps: number[] = [];
  const updateFacts = manager.updateFacts.bind(manager);
  t.mock.method(manager, "updateFacts", (...update: Parameters<typeof updateFacts>) => {
    steps.push(fabricIn(manager.store).cas.revision);
    return updateFacts(...update);
  });
  await cluster.during(manager.rotation.turnCa(true));
  await scene.pass(20);
  assert.deepEqual(steps, [2, 2]);
});

test("a node reacquires addresses that an attacker released", async () => {
  const scene = await ServiceScene.create();
  const { cluster, manager } = scene;
  await scene.serve("web", { Replicas: 3 });
  const [overlay] = scene.host(3).node.records.networks;
  const [subnet] = overlay?.subnets ?? [];
  assert.ok(overlay !== undefined && subnet !== undefined);
  const robbed = scene.idOf(3);
  const held = () => assignedTo(manager.store, overlay.id, robbed, subnet.subnet).addresses.length;
  await cluster.during(manager.store.transact((transaction) => freeAll(transaction, overlay.id, robbed)));
  assert.equal(held(), 0);
  await scene.pass(10);
  assert.ok(held() > 0);
});
