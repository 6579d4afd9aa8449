import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterInit, type ClusterInitInput } from "../../../src/api/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { parseInterfaceAddress, systemClock } from "../../../src/core/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { caFindings } from "../../../src/diagnostics/doctor/ca-findings.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { MemoryCluster, MemoryHost } from "../../cluster/simulation/memory-cluster.ts";
import { front, ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

test("exactly one of two concurrent cluster init requests succeeds", async () => {
  const cluster = new MemoryCluster("two clients");
  const host = new MemoryHost(cluster, 1);
  cluster.hosts.push(host);
  await cluster.during(host.start());
  const partial = new Manager(host.managerStore, systemClock, cluster.random, [serviceFeature]);
  await partial.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const operations = new HostCluster(host.node);
  const request = { AdvertiseAddr: host.address, DataPathPort: 4789, GossipPort: 7946, DefaultAddrPools: [] };
  const [one, other] = await cluster.during(
    Promise.allSettled([operations.init(request), operations.init(request)]),
  );
  assert.equal(one.status, "fulfilled");
  assert.equal(other.status === "rejected" && other.reason.code, "IN_CLUSTER");
  assert.equal((await cluster.during(operations.inspect())).Nodes, 1);
  await host.kill();
});

test("diagnostics report the offline node that blocks a CA rotation", async () => {
  const fixture = await ServiceFixture.create(2);
  const { cluster } = fixture;
  const { node } = fixture.host(1);
  const operations = new HostCluster(node);
  const findings = async () => caFindings((await cluster.during(node.health()))?.awaitedByCa);
  await fixture.host(2).stop();
  assert.deepEqual(await findings(), []);
  await cluster.during(operations.rotateCa());
  await fixture.pass(5);
  assert.deepEqual(
    (await findings()).map(({ Found }) => Found),
    ["CA rotation is in progress, waiting for host2"],
  );
});

test("cluster init accepts docker swarm init options such as certificate expiry and availability", async () => {
  const cluster = new MemoryCluster("options of Docker");
  const host = new MemoryHost(cluster, 1);
  cluster.hosts.push(host);
  await cluster.during(host.start());
  const operations = new HostCluster(host.node);
  const init = (fields: ClusterInitInput) => cluster.during(operations.init(ClusterInit.parse(fields)));
  for (const AdvertiseAddr of [`${host.address}:2380`, "[2001:db8::1]:2380", "eth0:2380"])
    await assert.rejects(init({ AdvertiseAddr }), /managers listen on port 2377/);
  await init({ AdvertiseAddr: `${host.address}:2377`, CertificateExpiry: 7200, Availability: "drain" });
  const { Address, Availability } = await operations.node("self");
  const { CertificateExpiry } = await cluster.during(operations.inspect());
  assert.deepEqual([Address, Availability, CertificateExpiry], [host.address, "drain", 7200]);
  await host.kill();
});

test("warns on join if the host's MTU is too small for a network", async () => {
  const fixture = await ServiceFixture.create(1);
  const { cluster } = fixture;
  const manager = new HostCluster(fixture.host(1).node);
  await cluster.during(fixture.host(1).node.networks.create({ ...front, name: "both", ipv6: true }));
  const { Token, Manager } = await manager.joinToken("worker", { rotate: false });
  for (const [number, mtu, warnings] of [
    [2, 1330, []],
    [3, 1280, ["network both may drop large packets"]],
  ] as const) {
    const host = new MemoryHost(cluster, number);
    host.facts.addressesOn = () => [parseInterfaceAddress(`${host.address}/24`)];
    host.facts.link = (name) => ({
      name,
      kind: "device",
      mtu,
      ours: false,
      loopback: false,
      up: true,
      running: true,
    });
    cluster.hosts.push(host);
    await cluster.during(host.start());
    const { Warnings = [] } = await cluster.during(
      new HostCluster(host.node).join({ Token, Manager, AdvertiseAddr: host.address }),
    );
    assert.deepEqual(
      Warnings.map((warning) => warning.split(":")[0]),
      warnings,
    );
  }
});

test("a manager without quorum warns that node status may be stale", async () => {
  const fixture = await ServiceFixture.create(3, 3);
  const operations = new HostCluster(fixture.host(1).node);
  const staleCount = async () =>
    (await operations.nodes({})).filter(({ Message }) => /may be stale.*no quorum/.test(Message)).length;
  assert.equal(await staleCount(), 0);
  for (const number of [2, 3]) await fixture.cluster.during(fixture.host(number).kill());
  await fixture.pass(10);
  assert.equal(await staleCount(), 3);
});

test("the node filter membership=accepted matches every node", async () => {
  const operations = new HostCluster((await ServiceFixture.create(2)).host(1).node);
  assert.equal((await operations.nodes({ membership: ["accepted"] })).length, 2);
  assert.deepEqual(await operations.nodes({ membership: ["pending"] }), []);
  await assert.rejects(operations.nodes({ membership: ["maybe"] }), /accepted/);
});
