import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { clusterFindings } from "../../../src/diagnostics/doctor/cluster-findings.ts";
import { Services } from "../../../src/services/index.ts";
import { serviceTable } from "../../../src/services/model/records.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Restarts a host's daemon with another protocol version, or with the real one. */
async function restart(fixture: ServiceFixture, number: number, protocol?: number) {
  const host = fixture.host(number);
  await host.stop();
  host.protocol = protocol;
  await fixture.cluster.during(host.start());
  await fixture.pass(3);
}

async function webCluster() {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Replicas: 3 });
  await fixture.pass(5);
  return fixture;
}

const requireUpgraded = (fixture: ServiceFixture) =>
  fixture.cluster.during(fixture.host(1).node.requireUpgraded());

test("a node with an older protocol keeps its tasks past the restart grace period, and is named", async () => {
  const fixture = await webCluster();
  const { cluster } = fixture;
  const { node } = fixture.host(1);
  await cluster.during(fixture.manager.update({ restartGrace: 20_000 }));
  const [tasks, backends] = [fixture.tasks(), fixture.backends(1)];
  await restart(fixture, 3, protocolVersion - 1);
  await fixture.pass(40);

  assert.deepEqual([fixture.tasks(), fixture.backends(1)], [tasks, backends]);
  assert.equal(fixture.backends(3).length, 2);
  assert.equal(
    fixture.statusOf(3),
    "unready: uses an older cluster protocol, so weft must be upgraded on it",
  );
  const [{ running, unknown }] = Services.of(fixture.manager).status();
  assert.deepEqual({ running, unknown }, { running: 2, unknown: 1 }, "the node can't report a crash");
  const pending = { code: "UPGRADE_PENDING", message: /upgraded on host3\./ };
  await assert.rejects(requireUpgraded(fixture), pending);
  for (const change of [{ Availability: "drain" }, { Role: "manager" }])
    await assert.rejects(cluster.during(new HostCluster(node).updateNode("host2", change)), pending);
  const findings = clusterFindings(await cluster.during(node.health()));
  assert.deepEqual(findings.find(({ Code }) => Code === "cluster-upgrade").Args, { nodes: ["host3"] });

  await restart(fixture, 3);
  await requireUpgraded(fixture);
  assert.deepEqual([fixture.tasks(), fixture.statusOf(3)], [tasks, "ready"]);
});

test("if a worker is upgraded first, all the other nodes are named, managers first", async () => {
  const fixture = await ServiceFixture.create();
  await restart(fixture, 2, protocolVersion + 1);
  await assert.rejects(requireUpgraded(fixture), { message: /upgraded on host1, host3\./ });
  assert.match(fixture.host(2).failingJobs().join(), /Upgrade weft on the managers/);
});

test("an update and a drain stop no task until every node is upgraded", async () => {
  const fixture = await webCluster();
  const tasks = fixture.tasks();
  await restart(fixture, 3, protocolVersion - 1);
  // The API refuses both, but they may have begun before the upgrade.
  const Container = { Command: { Args: ["serve", "new"] }, Networks: [{ Network: "front" }] };
  const spec = ServiceSpec.parse({ Name: "web", Replicas: 3, Container, Update: { Order: "stop-first" } });
  const [{ version }] = serviceTable.list(fixture.manager.store);
  await fixture.cluster.during(Services.of(fixture.manager).update("web", spec, version));
  await fixture.cluster.during(fixture.manager.updateNode(fixture.idOf(2), { availability: "drain" }));
  await fixture.pass(30);
  assert.deepEqual(fixture.tasks(), tasks);

  await restart(fixture, 3);
  await fixture.pass(40);
  const replaced = fixture
    .tasks()
    .flat()
    .filter((task) => !tasks.flat().includes(task));
  assert.deepEqual([replaced.length, fixture.tasks().flat().length, fixture.counts()[1]], [3, 3, 0]);
});

test("a dead host's tasks still move during an upgrade, and a dead old node pauses nothing", async () => {
  const fixture = await webCluster();
  await restart(fixture, 3, protocolVersion - 1);
  await fixture.host(2).powerOff();
  await fixture.pass(20);
  assert.deepEqual(fixture.counts(), [2, 0, 1]);

  await fixture.host(3).powerOff();
  await fixture.pass(20);
  await requireUpgraded(fixture);
});

test("the keys that a removed node knows are replaced only once every node can receive new ones", async () => {
  const fixture = await ServiceFixture.create();
  await restart(fixture, 3, protocolVersion - 1);
  const keys = () => fixture.manager.rotation.keys().keyring.keys;
  const [known] = keys();
  await fixture.cluster.during(fixture.manager.removeNode(fixture.idOf(2), { force: true }));
  await fixture.pass(70);
  assert.deepEqual(keys(), [known]);

  await restart(fixture, 3);
  await fixture.pass(20);
  assert.ok(!keys().includes(known));
});
