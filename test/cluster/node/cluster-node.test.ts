// Single situations of a cluster in memory. schedules.test.ts has random ones.
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { isSignedBy } from "../../../src/cluster/identity/index.ts";
import { isSettled } from "../../../src/cluster/manager/keyring.ts";
import { Network } from "../../../src/cnm/networks/network.ts";
import { type Id, WeftError } from "../../../src/core/index.ts";
import { MemoryCluster, type MemoryHost, pairOf } from "./memory-cluster.ts";

const front = { name: "front", ipv6: false, internal: false, subnets: [], options: {}, labels: {} };

/** Runs `work` with three hosts and the network `front`, whose subnet can be chosen. */
async function withCluster(
  work: (cluster: MemoryCluster, hosts: readonly [MemoryHost, MemoryHost, MemoryHost]) => Promise<void>,
  subnet?: string,
): Promise<void> {
  const cluster = new MemoryCluster("cluster-node");
  const hosts = [await cluster.add(), await cluster.add(), await cluster.add()] as const;
  const subnets = subnet === undefined ? [] : [{ subnet }];
  await cluster.during(hosts[0].node.networks.create({ ...front, subnets }));
  await cluster.time.run(1000);
  await work(cluster, hosts);
  for (const host of hosts) await host.kill();
}

/** Starts a sandbox on the network `front` and returns its address. */
async function run(
  cluster: MemoryCluster,
  host: MemoryHost,
  name: string,
  ipv4Address?: string,
): Promise<string> {
  const network = host.controller.network("front");
  const endpoint = { network, ...(ipv4Address === undefined ? {} : { ipv4Address }) };
  const sandbox = await cluster.during(host.controller.createSandbox(name, { endpoints: [endpoint] }));
  return String(sandbox.endpoints()[0]?.record().addresses[0]?.address);
}

test("spare addresses of other nodes are called back when a subnet is full, or when a user chooses one", () =>
  withCluster(async (cluster, hosts) => {
    const [one, two, three] = hosts;
    // Each host has an address of its own, so 11 of the 14 addresses are for sandboxes.
    const taken = [
      await run(cluster, one, "a1"),
      await run(cluster, two, "b1", "10.9.0.4"),
      await run(cluster, three, "c1"),
    ];
    for (let i = 2; i <= 9; i++) taken.push(await run(cluster, two, `b${i}`));
    assert.equal(new Set(taken).size, 11);
    await assert.rejects(run(cluster, three, "c2"), { code: "NO_AVAILABLE_ADDRESSES" });
    await cluster.during(two.controller.sandbox("b9").delete());
    await cluster.time.run(1000);
    assert.ok(taken.includes(await run(cluster, three, "c2")));
  }, "10.9.0.0/28"));

test("a node keeps its spare addresses when it restarts without its manager, whatever was called back before", () =>
  withCluster(async (cluster, [one, two, three]) => {
    const first = await run(cluster, two, "b1");
    const spare = first.replace(/\d+\/24$/, (end) => String(Number.parseInt(end, 10) + 2));
    assert.equal(await run(cluster, three, "c1", spare), `${spare}/24`); // called back from host two
    await run(cluster, two, "b2");
    await cluster.time.run(1000);
    await two.kill();
    cluster.cut(one, two);
    await cluster.during(two.start());
    await cluster.time.run(10_000);
    await run(cluster, two, "b3");
    await run(cluster, two, "b4");
  }));

test("containers start, stop and are known to other hosts while the manager is away for an hour", () =>
  withCluster(async (cluster, [one, two, three]) => {
    await run(cluster, two, "b");
    await run(cluster, three, "c");
    const { id } = three.controller.network("front");
    const isKnown = (name: string) =>
      three.controller.remotes(id).some(({ names, silent }) => names.includes(name) && silent !== true);
    const fiveMinutes = async () => {
      await cluster.time.run(1000);
      cluster.time.leap(289_000);
      await cluster.time.run(10_000); // each loop sees the new time
    };
    await one.kill();
    for (let turn = 0; turn < 6; turn++) {
      const name = `young${turn}`;
      await run(cluster, two, name);
      await fiveMinutes();
      assert.ok(isKnown(name));
      await cluster.during(two.controller.sandbox(name).delete());
      await fiveMinutes();
      assert.deepEqual([isKnown(name), isKnown("b")], [false, true]);
    }
    await cluster.during(one.start());
  }));

test("a removed node is forgotten, and stops to look for a manager", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const heard = () => new Set(one.controller.remotes(id).map(({ vtep }) => vtep));
    await cluster.time.run(1000);
    assert.deepEqual(heard(), new Set([two.address, three.address]));
    await cluster.during(one.node.manager.removeNode(three.node.member?.node ?? assert.fail()));
    cluster.breakConnections();
    await cluster.time.run(30_000);
    assert.deepEqual(heard(), new Set([two.address]));
    assert.deepEqual(three.controller.remotes(id), [], "its tunnel has no peers any more");
    assert.equal(cluster.log.filter((line) => /again manager .* was removed/.test(line)).length, 1);
  }));

test("while a daemon restarts, and afterwards, its host reaches the containers of all others", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    await cluster.time.run(1000);
    const { id } = one.controller.network("front");
    const reached = () => two.controller.remotes(id).filter(({ silent }) => silent !== true).length;
    assert.equal(reached(), 4); // one container and one host's own address on each of the others
    await two.kill();
    await cluster.during(two.start());
    for (let ms = 0; ms < 10_000; ms += 10) {
      assert.equal(reached(), 4, `after ${ms} ms`);
      await cluster.time.run(10);
    }
  }));

test("a container that replaces the last one of its host on a network finds the others at once", () =>
  withCluster(async (cluster, [one, two]) => {
    await run(cluster, one, "db");
    await run(cluster, two, "old");
    await cluster.time.run(1000);
    const { id } = two.controller.network("front");
    for (let i = 0; i < 10; i++) {
      const gone = two.controller.sandbox(i === 0 ? "old" : `new${i - 1}`).delete();
      await run(cluster, two, `new${i}`);
      await gone;
      assert.equal(two.controller.remotes(id).length, 2, `container ${i}`);
    }
  }));

test("a host that fails to join has nothing of the cluster, and can try again", () =>
  withCluster(async (cluster, [one, , three]) => {
    const nodes = () => one.node.manager.nodes().length;
    const networks = () => three.controller.networks().map(({ name }) => name);
    const join = () => {
      const manager = { host: one.address, port: 2377 };
      const token = one.node.manager.authority.joinToken("worker");
      return cluster.during(three.node.join({ token, manager, advertise: three.address }));
    };
    await cluster.during(three.node.leave({ force: false }));
    assert.deepEqual([nodes(), networks()], [2, []]);
    three.isGossipPortTaken = true;
    await assert.rejects(join(), { code: "PORT_IN_USE" });
    assert.deepEqual([nodes(), networks()], [2, []]);
    three.isGossipPortTaken = false;
    await join();
    assert.deepEqual([nodes(), networks()], [3, ["front"]]);
  }));

test("a host that could not leave completely can leave again", () =>
  withCluster(async (cluster, [, , three]) => {
    const leave = () => cluster.during(three.node.leave({ force: true }));
    const refuse = async () => {
      throw new WeftError("DISK_FULL", "the disk is full");
    };
    mock.method(Network.prototype, "delete", refuse, { times: 1 });
    await assert.rejects(leave(), { code: "DISK_FULL" });
    await leave();
    assert.equal(three.node.member, undefined);
    assert.deepEqual(three.controller.networks(), []);
  }));

test("the keys are replaced in steps that no node misses, also one that was away, and hosts find each other all the while", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const { manager } = one.node;
    const before = manager.rotation.keys().keyring;
    await three.kill();
    await cluster.time.run(20_000); // until the others know that it is down
    const isAlive = (node: Id) => one.node.isAlive(node);
    await cluster.during(manager.rotation.turnKeys(isAlive, true));
    await assert.rejects(cluster.during(manager.rotation.turnKeys(isAlive, true)), {
      code: "KEY_ROTATION_IN_PROGRESS",
    });
    await cluster.time.run(60_000);
    assert.ok(isSettled(manager.rotation.keys().keyring));
    assert.notDeepEqual(manager.rotation.keys().keyring.keys, before.keys);
    await cluster.during(three.start());
    await cluster.time.run(30_000);
    for (const host of [one, two, three])
      assert.deepEqual(
        host.controller.remotes(id).filter(({ names, silent }) => names.length > 0 && silent !== true).length,
        2,
        host.name,
      );
    assert.deepEqual(manager.rotation.keys().lagging, []);
  }));

test("the CA is replaced when every node has a certificate of the new one, also those that were away", () =>
  withCluster(async (cluster, [one, two, three]) => {
    const { manager } = one.node;
    const [old, token] = [manager.authority.ca, manager.authority.joinToken("worker")];
    await three.kill();
    await cluster.during(manager.rotation.turnCa(true));
    await settled(cluster, () => manager.rotation.nodesWithOldCa().length === 1);
    await assert.rejects(manager.rotation.turnCa(true), /waits for/);
    await cluster.during(three.start());
    await settled(cluster, () => !manager.authority.ca.includes(old));
    await cluster.time.run(1000);
    const { ca } = manager.authority;
    for (const { node } of [one, two, three]) {
      assert.equal(node.member?.credentials.ca, ca);
      assert.ok(isSignedBy(node.member?.credentials.certificate ?? "", ca));
    }
    assert.notEqual(manager.authority.joinToken("worker"), token);
  }));

test("all hosts use the smallest MTU that one of them finds, and follow its changes, but no silence and no restart", () =>
  withCluster(async (cluster, hosts) => {
    const [one, two, three] = hosts;
    for (const [i, host] of hosts.entries()) await run(cluster, host, `box${i}`);
    const mtus = () =>
      hosts.flatMap(({ kernel }) =>
        kernel.all().flatMap(({ object }) => (object.kind === "link" && object.mtu ? [object.mtu] : [])),
      );
    const between = pairOf(two.address, three.address);
    const after = async (ms: number) => {
      await cluster.time.run(ms);
      return [...new Set(mtus())];
    };
    const minutes = 6 * 60_000;
    assert.equal(mtus().length, 9, "a bridge, a tunnel and an interface on each host");
    assert.deepEqual(await after(0), [1450]);
    cluster.mtus.set(between, 1400);
    assert.deepEqual(await after(minutes), [1350]);
    await two.kill();
    await three.kill();
    for (const host of [two, three]) await cluster.during(host.start());
    for (let seconds = 0; seconds < 20; seconds++) assert.deepEqual(await after(1000), [1350]);
    cluster.mtus.set(between, undefined);
    assert.deepEqual(await after(minutes), [1350]);
    cluster.mtus.set(between, 1300);
    await cluster.during(two.node.health());
    assert.deepEqual(await after(10_000), [1250], "a user who asks for the health need not wait");

    const both = { ...front, name: "both", ipv6: true };
    await cluster.during(one.node.networks.create(both));
    await cluster.time.run(1000);
    for (const host of hosts) {
      await cluster.during(host.node.health());
      assert.match(
        String(host.failingJobs()),
        /^packet sizes: network both may lose large packets: .* at least 1330 between the hosts, not 1300: raise the MTU/,
      );
    }
    cluster.mtus.delete(between);
    assert.deepEqual(await after(minutes), [1450]);
  }));

test("a manager that was off until its certificate had expired gets a new one", () =>
  withCluster(async (cluster, hosts) => {
    const [one] = hosts;
    const certificate = () => one.node.member?.credentials.certificate;
    const former = certificate();
    for (const host of hosts) await host.kill();
    await cluster.time.run(100 * 24 * 3_600_000);
    for (const host of hosts) await cluster.during(host.start());
    await settled(cluster, () => certificate() !== former);
  }));

test("a host whose disk is full says so once, keeps its containers connected, and follows the cluster when there is room", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const heard = () =>
      three.controller
        .remotes(id)
        .flatMap(({ names }) => names.filter((name) => !/^[0-9a-f]{12}$/.test(name))) // without the short ids
        .sort();
    three.isDiskFull = true;
    await run(cluster, two, "young");
    await cluster.during(one.controller.sandbox("box0").delete());
    await cluster.during(one.node.networks.create({ ...front, name: "next" }));
    await assert.rejects(run(cluster, three, "refused"), { code: "DISK_FULL" });
    await cluster.time.run(60_000);
    assert.deepEqual(heard(), ["box1", "young"]);
    assert.deepEqual(three.failingJobs(), ["records: the disk is full", "network next: the disk is full"]);
    assert.equal(cluster.log.filter((line) => line.includes("trying again records")).length, 1);

    three.isDiskFull = false;
    await cluster.time.run(15_000);
    assert.deepEqual(three.failingJobs(), []);
    assert.equal(three.controller.network("next").driver, "overlay");
    await run(cluster, three, "accepted");
    await three.kill();
    await cluster.during(three.start());
    assert.deepEqual(heard(), ["box1", "young"], "the store has what the host heard");
    assert.equal(three.controller.sandboxes().length, 2);
    assert.deepEqual(await cluster.during(three.controller.drift()), []);
  }));

/** Lets the time pass until `isDone` returns true. Certificates are made in real time. */
async function settled(cluster: MemoryCluster, isDone: () => boolean): Promise<void> {
  for (let i = 0; !isDone(); i++) {
    assert.ok(i < 1000, "it takes too long");
    await cluster.time.run(100);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
}

test("a repair that a user asks for replaces lost IPsec states by new ones", () =>
  withCluster(async (cluster, [one, two]) => {
    await cluster.during(one.node.networks.create({ ...front, name: "back", options: { encrypted: "" } }));
    await cluster.time.run(1000);
    for (const { controller, name } of [one, two])
      await cluster.during(
        controller.createSandbox(name, { endpoints: [{ network: controller.network("back") }] }),
      );
    await cluster.time.run(5000);
    const spis = () =>
      two.kernel
        .all()
        .flatMap(({ object }) => (object.kind === "ipsec-state" && object.sends ? object.spi : []));
    const before = spis();
    two.kernel.begin(two.kernel.all().flatMap(({ object }) => (object.kind === "ipsec-state" ? [] : object)));
    await cluster.during(two.controller.repair());
    await cluster.time.run(5000);
    assert.ok(before.length > 0 && spis().length > 0);
    assert.ok(!spis().some((spi) => before.includes(spi)));
  }));
