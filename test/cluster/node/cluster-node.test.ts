// Fixed scenarios for an in-memory cluster. See `simulation/schedules.test.ts` for randomized ones.
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { isSignedBy } from "../../../src/cluster/certificates/index.ts";
import { isSettled } from "../../../src/cluster/records/keyring.ts";
import { type Id, WeftError } from "../../../src/core/index.ts";
import { Network } from "../../../src/network/cnm/networks/network.ts";
import { MemoryCluster, type MemoryHost, pairOf } from "../simulation/memory-cluster.ts";

const front = { name: "front", ipv6: false, internal: false, subnets: [], options: {}, labels: {} };

/** Runs `work` with three hosts and the network `front`, optionally on the given subnet. */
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

test("reclaims unused IP addresses from other nodes when a subnet is full", () =>
  withCluster(async (cluster, hosts) => {
    const [one, two, three] = hosts;
    // Each host takes one address, leaving 11 of the 14 for sandboxes.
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

test("a restarted node gives containers preallocated IPs while the manager is unreachable", () =>
  withCluster(async (cluster, [one, two, three]) => {
    const first = await run(cluster, two, "b1");
    const spare = first.replace(/\d+\/24$/, (end) => String(Number.parseInt(end, 10) + 2));
    assert.equal(await run(cluster, three, "c1", spare), `${spare}/24`); // reclaimed from host two
    await run(cluster, two, "b2");
    await cluster.time.run(1000);
    await two.kill();
    cluster.cut(one, two);
    await cluster.during(two.start());
    await cluster.time.run(10_000);
    await run(cluster, two, "b3");
    await run(cluster, two, "b4");
  }));

test("containers start, stop and are discovered during a one-hour manager outage", () =>
  withCluster(async (cluster, [one, two, three]) => {
    await run(cluster, two, "b");
    await run(cluster, three, "c");
    const { id } = three.controller.network("front");
    const isKnown = (name: string) =>
      three.controller.remotes(id).some(({ names, silent }) => names.includes(name) && silent !== true);
    const fiveMinutes = async () => {
      await cluster.time.run(1000);
      cluster.time.leap(289_000);
      await cluster.time.run(10_000); // let periodic jobs catch up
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

test("a removed node is dropped by its peers and stops reconnecting to the manager", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const known = () => new Set(one.controller.remotes(id).map(({ vtep }) => vtep));
    await cluster.time.run(1000);
    assert.deepEqual(known(), new Set([two.address, three.address]));
    await cluster.during(one.node.manager.removeNode(three.node.member?.node ?? assert.fail()));
    cluster.breakConnections();
    await cluster.time.run(30_000);
    assert.deepEqual(known(), new Set([two.address]));
    assert.deepEqual(three.controller.remotes(id), [], "the removed node has no tunnel peers");
    assert.equal(cluster.log.filter((line) => /retrying manager .* was removed/.test(line)).length, 1);
  }));

test("containers on other hosts stay reachable across a daemon restart", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    await cluster.time.run(1000);
    const { id } = one.controller.network("front");
    const reached = () => two.controller.remotes(id).filter(({ silent }) => silent !== true).length;
    assert.equal(reached(), 4); // a container and a host endpoint on each of the two peers
    await two.kill();
    await cluster.during(two.start());
    for (let ms = 0; ms < 10_000; ms += 10) {
      assert.equal(reached(), 4, `after ${ms} ms`);
      await cluster.time.run(10);
    }
  }));

test("replacing a host's only container does not make the host forget containers on other hosts", () =>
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

test("a failed join leaves no cluster state and can be retried", () =>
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

test("leaving the cluster can be retried after failing partway", () =>
  withCluster(async (cluster, [, , three]) => {
    const leave = () => cluster.during(three.node.leave({ force: true }));
    const fail = async () => {
      throw new WeftError("DISK_FULL", "the disk is full");
    };
    mock.method(Network.prototype, "delete", fail, { times: 1 });
    await assert.rejects(leave(), { code: "DISK_FULL" });
    await leave();
    assert.equal(three.node.member, undefined);
    assert.deepEqual(three.controller.networks(), []);
  }));

test("encryption key rotation completes while a node is down", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const { manager } = one.node;
    const before = manager.rotation.keys().keyring;
    await three.kill();
    await cluster.time.run(20_000); // long enough to be marked down
    const isAlive = (node: Id) => one.node.isAlive(node);
    await cluster.during(manager.rotation.advanceKeys(isAlive, true));
    await assert.rejects(cluster.during(manager.rotation.advanceKeys(isAlive, true)), {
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

test("CA rotation waits for every node to renew its certificate, including offline nodes", () =>
  withCluster(async (cluster, [one, two, three]) => {
    const { manager } = one.node;
    const [old, token] = [manager.authority.ca, manager.authority.joinToken("worker")];
    await three.kill();
    await cluster.during(manager.rotation.advanceCa(true));
    await settled(cluster, () => manager.rotation.awaitedNodes()?.length === 1);
    await assert.rejects(manager.rotation.advanceCa(true), /is waiting for/);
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

test("all hosts use the smallest path MTU in the cluster", () =>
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
    assert.deepEqual(await after(10_000), [1250], "a health check triggers an immediate probe");

    const both = { ...front, name: "both", ipv6: true };
    await cluster.during(one.node.networks.create(both));
    await cluster.time.run(1000);
    for (const host of hosts) {
      await cluster.during(host.node.health());
      assert.match(
        String(host.failingJobs()),
        /^MTU update: network both may drop large packets: .* at least 1330 between hosts \(currently 1300\)\. Increase the MTU/,
      );
    }
    cluster.mtus.delete(between);
    assert.deepEqual(await after(minutes), [1450]);
  }));

test("a manager renews a certificate that expired while it was offline", () =>
  withCluster(async (cluster, hosts) => {
    const [one] = hosts;
    const certificate = () => one.node.member?.credentials.certificate;
    const previous = certificate();
    for (const host of hosts) await host.kill();
    await cluster.time.run(100 * 24 * 3_600_000);
    for (const host of hosts) await cluster.during(host.start());
    await settled(cluster, () => certificate() !== previous);
  }));

test("a host with a full disk keeps its containers connected", () =>
  withCluster(async (cluster, [one, two, three]) => {
    for (const [i, host] of [one, two, three].entries()) await run(cluster, host, `box${i}`);
    const { id } = one.controller.network("front");
    const known = () =>
      three.controller
        .remotes(id)
        .flatMap(({ names }) => names.filter((name) => !/^[0-9a-f]{12}$/.test(name))) // skip short IDs
        .sort();
    three.isDiskFull = true;
    await run(cluster, two, "young");
    await cluster.during(one.controller.sandbox("box0").delete());
    await cluster.during(one.node.networks.create({ ...front, name: "next" }));
    await assert.rejects(run(cluster, three, "refused"), { code: "DISK_FULL" });
    await cluster.time.run(60_000);
    assert.deepEqual(known(), ["box1", "young"]);
    assert.deepEqual(three.failingJobs(), ["records: the disk is full", "network next: the disk is full"]);
    assert.equal(cluster.log.filter((line) => line.includes("retrying records")).length, 1);

    three.isDiskFull = false;
    await cluster.time.run(15_000);
    assert.deepEqual(three.failingJobs(), []);
    assert.equal(three.controller.network("next").driver, "overlay");
    await run(cluster, three, "accepted");
    await three.kill();
    await cluster.during(three.start());
    assert.deepEqual(known(), ["box1", "young"], "remote endpoints were persisted");
    assert.equal(three.controller.sandboxes().length, 2);
    assert.deepEqual(await cluster.during(three.controller.drift()), []);
  }));

/** Advances virtual time until `isDone`, yielding because certificates are signed in real time. */
async function settled(cluster: MemoryCluster, isDone: () => boolean): Promise<void> {
  for (let i = 0; !isDone(); i++) {
    assert.ok(i < 1000, "timed out");
    await cluster.time.run(100);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
}

test("a manual repair replaces lost IPsec SAs using new SPIs", () =>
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
    two.kernel.reset(two.kernel.all().flatMap(({ object }) => (object.kind === "ipsec-state" ? [] : object)));
    await cluster.during(two.controller.repair());
    await cluster.time.run(5000);
    assert.ok(before.length > 0 && spis().length > 0);
    assert.ok(!spis().some((spi) => before.includes(spi)));
  }));
