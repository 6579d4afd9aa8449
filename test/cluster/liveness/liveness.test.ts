// How an in-memory cluster handles daemon restarts, crashes, partitions and host failures.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { shutdownNoticeTable } from "../../../src/cluster/records/node-status.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { targetsOf } from "../../../src/network/cnm/plans/services/service-plans.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { taskTable } from "../../../src/services/model/records.ts";
import { front, ServiceFixture } from "../simulation/service-fixture.ts";

/** Creates a cluster with one task per host and a standalone container `box` on host2. */
async function busyFixture(hosts = 3, managers = 1) {
  const fixture = await ServiceFixture.create(hosts, managers);
  await fixture.serve("web", { Replicas: hosts });
  await fixture.run(2, "box");
  await fixture.pass(1);
  return { fixture, cluster: fixture.cluster, before: fixture.tasks() };
}

const onHost2 = { Constraints: ["node.hostname==host2"] };

test("keeps tasks, DNS names and backends while a daemon is stopped for a minute", async () => {
  const { fixture, cluster, before } = await busyFixture();
  await fixture.host(2).stop();
  assert.match(fixture.statusOf(2), /^away: /);
  for (let second = 0; second < 70; second++) {
    if (second === 60) await cluster.during(fixture.host(2).start());
    assert.deepEqual(
      [fixture.tasks(), fixture.resolves(3, "box"), fixture.backends(3).length],
      [before, true, 2],
      `${second} s`,
    );
    await fixture.pass(1);
  }
  assert.equal(fixture.statusOf(2), "ready");
});

for (const away of [2, 1])
  test(`a host joining a network discovers containers on host${away}, whose daemon is stopped`, async () => {
    const fixture = await ServiceFixture.create();
    await fixture.run(3, "first"); // prefetch spare addresses
    await fixture.cluster.during(fixture.host(3).controller.sandbox("first").delete());
    await fixture.run(away, "box");
    await fixture.host(away).stop();
    await fixture.pass(20);
    await fixture.run(3, "late");
    assert.ok(fixture.resolves(3, "box"));
  });

test("reschedules tasks when the configured restart grace period expires", async () => {
  const { fixture, cluster } = await busyFixture();
  await cluster.during(fixture.manager.update({ restartGrace: 30_000 }));
  await fixture.host(2).stop();
  await fixture.pass(28);
  assert.deepEqual([fixture.counts(), fixture.resolves(3, "box")], [[1, 1, 1], true]);
  await fixture.pass(8);
  assert.deepEqual([fixture.counts(), fixture.resolves(3, "box")], [[2, 1, 1], false]);
  assert.equal(fixture.statusOf(2), "down: daemon did not restart within the grace period");
  await cluster.during(fixture.host(2).start());
  await fixture.pass(10);
  assert.deepEqual([fixture.counts(), fixture.resolves(3, "box")], [[2, 0, 1], true]);
});

for (const isStopped of [false, true])
  test(`reschedules a dead host's tasks within ten seconds${isStopped ? ", even during the grace period" : ""}`, async () => {
    const { fixture } = await busyFixture();
    if (isStopped) await fixture.host(2).stop();
    await fixture.pass(20);
    await fixture.host(2).powerOff();
    await fixture.pass(10);
    assert.deepEqual([fixture.counts(), fixture.resolves(3, "box")], [[2, 0, 1], false]);
    assert.equal(fixture.statusOf(2), "down: host is unreachable");
  });

test("reschedules a dead leader's tasks within 15 seconds without moving other tasks", async () => {
  const { fixture, before } = await busyFixture(4, 3);
  await fixture.host(1).powerOff();
  await fixture.pass(15);
  assert.equal(fixture.tasks().flat().length, 4);
  assert.ok(
    before
      .slice(1)
      .flat()
      .every((task) => fixture.tasks().flat().includes(task)),
  );
});

for (const number of [2, 1])
  test(`reschedules tasks immediately when host${number} shuts down`, async () => {
    const { fixture } = await busyFixture();
    await fixture.host(number).stop("shutdown");
    await fixture.pass(1);
    assert.equal(fixture.tasks().flat().length, 4);
    assert.ok(!fixture.backends(3).includes(`192.0.2.${number} 1`));
  });

test("removes a shut-down host from the VXLAN peers until the host restarts", async () => {
  const { fixture, cluster } = await busyFixture();
  const isPeer = () => fixture.remotes(3).some(({ vtep }) => vtep === fixture.host(2).address);
  await fixture.host(2).stop("shutdown");
  assert.ok(isPeer(), "its tasks are still draining requests");
  await fixture.host(2).powerOff();
  await fixture.pass(20);
  assert.ok(!isPeer());
  await cluster.during(fixture.host(2).start());
  await fixture.run(2, "late");
  await fixture.pass(10);
  assert.ok(isPeer());
});

test("tasks pinned to a node keep running after the node's daemon crashes", async () => {
  const { fixture, cluster } = await busyFixture();
  await fixture.serve("db", onHost2);
  await fixture.serve("agent", { Mode: "global" });
  const [, [, ...pinned] = []] = fixture.tasks();
  await fixture.host(2).kill();
  await fixture.pass(20);
  assert.equal(fixture.statusOf(2), "down: daemon exited unexpectedly");
  assert.ok(fixture.resolves(3, "box"));
  const [db] = Services.of(fixture.manager).status([Services.of(fixture.manager).find("db")]);
  assert.match(db?.problems.map(({ message }) => message).join() ?? "", /node host2 is down \(daemon exited/);
  await cluster.during(fixture.host(2).start());
  await fixture.pass(10);
  assert.deepEqual(fixture.tasks()[1], pinned);
  assert.equal(fixture.host(2).containers.history.filter(({ event }) => event === "start").length, 3);
  assert.ok(
    Services.of(fixture.manager)
      .status(Services.of(fixture.manager).all())
      .every(({ isSettled }) => isSettled),
  );
});

test("replaces a pinned task after its host reboots", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("db", onHost2);
  const [, before] = fixture.tasks();
  await fixture.host(2).powerOff();
  await fixture.pass(20);
  await fixture.cluster.during(fixture.host(2).start());
  await fixture.pass(3);
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
  assert.notDeepEqual(fixture.tasks()[1], before);
});

for (const hosts of [3, 2])
  test(`keeps the original tasks after the manager is isolated in a ${hosts}-host cluster`, async () => {
    const { fixture, cluster, before } = await busyFixture(hosts);
    for (const host of cluster.hosts.slice(1)) cluster.cut(fixture.host(1), host);
    await fixture.pass(40);
    // With two hosts, the manager cannot tell which side is isolated, so it runs a replacement until the
    // partition heals.
    assert.equal(fixture.counts()[0], hosts === 2 ? 2 : 1);
    cluster.heal();
    await fixture.pass(15);
    assert.deepEqual(fixture.tasks(), before);
  });

test("a node that cannot reach the manager keeps its tasks and gets no new ones", async () => {
  const { fixture, cluster, before } = await busyFixture();
  cluster.block(fixture.host(2));
  await fixture.serve("more", { Replicas: 3 });
  await fixture.pass(32); // the node may just be slow, so it gets 30 s to accept its task
  assert.equal(
    fixture.statusOf(2),
    "disconnected: daemon is running, but its heartbeats are not reaching any manager",
  );
  assert.deepEqual([fixture.tasks()[1], fixture.tasks().flat().length], [before[1], 6]);
  const health = await cluster.during(fixture.host(1).node.health());
  assert.deepEqual(
    health?.unready.map(({ hostname }) => hostname),
    ["host2"],
  );
  cluster.heal();
  await fixture.pass(10);
  assert.deepEqual(
    [fixture.statusOf(2), fixture.tasks()[1], fixture.tasks().flat().length],
    ["ready", before[1], 6],
  );
});

test("marks a node with a full disk unready but leaves its existing tasks running", async () => {
  const { fixture, before } = await busyFixture();
  fixture.host(2).isDiskFull = true;
  await fixture.serve("more", { Replicas: 3 });
  await fixture.pass(5);
  assert.equal(fixture.statusOf(2), "unready: disk is full");
  assert.deepEqual(
    [fixture.tasks()[1], fixture.tasks().flat().length, fixture.backends(2).length],
    [before[1], 6, 5],
  );
  fixture.host(2).isDiskFull = false;
  await fixture.pass(10);
  assert.equal(fixture.statusOf(2), "ready");
});

test("load balancers prefer other hosts while a host's daemon is stopped", async () => {
  const { fixture, cluster } = await busyFixture();
  const targets = () => targetsOf(fixture.remotes(3).filter(({ backend }) => backend)).length;
  const neighbors = () =>
    fixture
      .host(2)
      .kernel.all()
      .flatMap(({ object }) => (object.kind === "neighbor" ? [object.address] : []));
  const before = neighbors();
  await fixture.host(2).stop();
  await fixture.run(3, "young");
  const [endpoint] = fixture.host(3).controller.sandbox("young").endpoints();
  assert.ok(neighbors().some((address) => endpoint?.record().addresses[0]?.address === `${address}/24`));
  assert.equal(targets(), 1);
  assert.equal(
    targetsOf(fixture.remotes(3).filter(({ backend, away }) => backend && away)).length,
    1,
    "still used as a last resort",
  );
  await cluster.during(fixture.host(2).start());
  await fixture.pass(15);
  assert.deepEqual([targets(), neighbors().length], [2, before.length + 1]);
});

test("does not reschedule the tasks of a manager that loses only the direct link to the leader", async () => {
  const { fixture, cluster, before } = await busyFixture(3, 3);
  cluster.cut(fixture.host(1), fixture.host(3));
  await fixture.pass(15);
  assert.deepEqual([fixture.statusOf(3), fixture.tasks()], ["ready", before]);
});

test("a node catches up on a network that was created while its disk was full", async () => {
  const fixture = await ServiceFixture.create(2);
  fixture.host(2).isDiskFull = true;
  const { id } = await fixture.cluster.during(
    fixture.host(1).node.networks.create({ ...front, name: "late" }),
  );
  await fixture.pass(1);
  fixture.host(2).isDiskFull = false;
  await fixture.pass(6);
  assert.equal(fixture.host(2).controller.network("late").id, id);
});

test("keeps a task that started during a manager outage", async () => {
  const fixture = await ServiceFixture.create(2);
  const { cluster } = fixture;
  await fixture.run(2, "box"); // so host2 has spare addresses
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "front" }] };
  await Services.of(fixture.manager).create(ServiceSpec.parse({ Name: "web", Container, ...onHost2 }));
  while (fixture.host(2).node.records.all(taskTable).size === 0) await cluster.time.run(0.5);
  await fixture.host(1).kill();
  await fixture.pass(35);
  const before = fixture.tasks();
  await cluster.during(fixture.host(1).start());
  await fixture.pass(10);
  assert.deepEqual([fixture.counts(), fixture.tasks()], [[0, 1], before]);
});

test("a node recovers after a full disk prevents it from releasing addresses", async () => {
  const fixture = await ServiceFixture.create(2);
  const { cluster } = fixture;
  await fixture.run(2, "box");
  fixture.host(2).isDiskFull = true;
  const { id } = fixture.host(1).controller.network("front");
  await assert.rejects(cluster.during(fixture.manager.removeNetwork(id)), { code: "NETWORK_HAS_ENDPOINTS" });
  fixture.host(2).isDiskFull = false;
  await fixture.pass(6);
  assert.deepEqual(fixture.host(2).failingJobs(), []);
});

test("lowering the heartbeat timeout doesn't mark healthy nodes down or reschedule their tasks", async () => {
  const { fixture, cluster, before } = await busyFixture();
  await cluster.during(fixture.manager.update({ heartbeatTimeout: 3_600_000 }));
  await fixture.pass(20);
  cluster.cut(fixture.host(1), fixture.host(3));
  await cluster.during(fixture.manager.update({ heartbeatTimeout: 8000 }));
  await fixture.pass(2);
  cluster.heal();
  await fixture.pass(12);
  assert.deepEqual([fixture.statusOf(2), fixture.statusOf(3), fixture.tasks()], ["ready", "ready", before]);
  await fixture.host(2).stop("shutdown");
  await fixture.pass(1);
  await cluster.during(fixture.host(2).start());
  await fixture.pass(10);
  assert.deepEqual(
    cluster.hosts.map(({ node }) => node.droppedEntries),
    [0, 0, 0],
  );
});

test("a worker keeps its tasks if its daemon is stopped during a manager outage", async () => {
  const { fixture, cluster, before } = await busyFixture();
  for (const number of [1, 2]) await fixture.host(number).stop();
  await cluster.during(fixture.host(1).start());
  await fixture.pass(20);
  assert.deepEqual(
    [fixture.statusOf(2), fixture.tasks()],
    ["disconnected: daemon exited for an unknown reason", before],
  );
  const operations = new HostCluster(fixture.host(1).node);
  await assert.rejects(operations.removeNode("host2", { force: false }), /node host2 is disconnected/);
});

test("deletes the record of a graceful daemon stop once the node is marked down or removed", async () => {
  const { fixture, cluster } = await busyFixture();
  for (const number of [2, 3]) await fixture.host(number).stop();
  await fixture.host(2).powerOff();
  await fixture.pass(12);
  const id = fixture.idOf(3);
  assert.deepEqual([...fixture.host(1).node.records.shutdownNotices.keys()], [id]);
  await cluster.during(fixture.manager.removeNode(id));
  assert.deepEqual(shutdownNoticeTable.list(fixture.manager.store), []);
});
