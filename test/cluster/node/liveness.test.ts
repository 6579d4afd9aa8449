// How an in-memory cluster handles daemon restarts, crashes, partitions and host failures.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { goodbyeTable } from "../../../src/cluster/manager/node-status.ts";
import { targetsOf } from "../../../src/cnm/balancing/service-plans.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { taskTable } from "../../../src/services/records.ts";
import { front, ServiceScene } from "./service-scene.ts";

/** Creates a cluster with one task per host and a standalone container `box` on host2. */
async function busyScene(hosts = 3, managers = 1) {
  const scene = await ServiceScene.create(hosts, managers);
  await scene.serve("web", { Replicas: hosts });
  await scene.run(2, "box");
  await scene.pass(1);
  return { scene, cluster: scene.cluster, before: scene.tasks() };
}

const onHost2 = { Constraints: ["node.hostname==host2"] };

test("keeps tasks, DNS names and backends while a daemon is stopped for a minute", async () => {
  const { scene, cluster, before } = await busyScene();
  await scene.host(2).stop();
  assert.match(scene.statusOf(2), /^away: /);
  for (let second = 0; second < 70; second++) {
    if (second === 60) await cluster.during(scene.host(2).start());
    assert.deepEqual(
      [scene.tasks(), scene.finds(3, "box"), scene.backends(3).length],
      [before, true, 2],
      `${second} s`,
    );
    await scene.pass(1);
  }
  assert.equal(scene.statusOf(2), "ready");
});

for (const away of [2, 1])
  test(`a host joining a network discovers containers on host${away} while that daemon is stopped`, async () => {
    const scene = await ServiceScene.create();
    await scene.run(3, "first"); // prefetch spare addresses
    await scene.cluster.during(scene.host(3).controller.sandbox("first").delete());
    await scene.run(away, "box");
    await scene.host(away).stop();
    await scene.pass(20);
    await scene.run(3, "late");
    assert.ok(scene.finds(3, "box"));
  });

test("reschedules tasks when the configured restart grace period expires", async () => {
  const { scene, cluster } = await busyScene();
  await cluster.during(scene.manager.update({ restartGrace: 30_000 }));
  await scene.host(2).stop();
  await scene.pass(28);
  assert.deepEqual([scene.counts(), scene.finds(3, "box")], [[1, 1, 1], true]);
  await scene.pass(8);
  assert.deepEqual([scene.counts(), scene.finds(3, "box")], [[2, 1, 1], false]);
  assert.equal(scene.statusOf(2), "down: its daemon has not returned in time");
  await cluster.during(scene.host(2).start());
  await scene.pass(10);
  assert.deepEqual([scene.counts(), scene.finds(3, "box")], [[2, 0, 1], true]);
});

for (const isAway of [false, true])
  test(`reschedules a dead host's tasks within ten seconds${isAway ? ", even during the grace period" : ""}`, async () => {
    const { scene } = await busyScene();
    if (isAway) await scene.host(2).stop();
    await scene.pass(20);
    await scene.host(2).powerOff();
    await scene.pass(10);
    assert.deepEqual([scene.counts(), scene.finds(3, "box")], [[2, 0, 1], false]);
    assert.equal(scene.statusOf(2), "down: its host does not answer");
  });

test("reschedules a dead leader's tasks within 15 seconds without moving other tasks", async () => {
  const { scene, before } = await busyScene(4, 3);
  await scene.host(1).powerOff();
  await scene.pass(15);
  assert.equal(scene.tasks().flat().length, 4);
  assert.ok(
    before
      .slice(1)
      .flat()
      .every((task) => scene.tasks().flat().includes(task)),
  );
});

for (const number of [2, 1])
  test(`reschedules tasks immediately when host${number} shuts down`, async () => {
    const { scene } = await busyScene();
    await scene.host(number).stop("shutdown");
    await scene.pass(1);
    assert.equal(scene.tasks().flat().length, 4);
    assert.ok(!scene.backends(3).includes(`192.0.2.${number} 1`));
  });

test("removes a shut-down host from the tunnel peers until its daemon returns", async () => {
  const { scene, cluster } = await busyScene();
  const isPeer = () => scene.remotes(3).some(({ vtep }) => vtep === scene.host(2).address);
  await scene.host(2).stop("shutdown");
  assert.ok(isPeer(), "its tasks are still draining requests");
  await scene.host(2).powerOff();
  await scene.pass(20);
  assert.ok(!isPeer());
  await cluster.during(scene.host(2).start());
  await scene.run(2, "late");
  await scene.pass(10);
  assert.ok(isPeer());
});

test("after a daemon crash, keeps container DNS names and tasks that cannot be rescheduled", async () => {
  const { scene, cluster } = await busyScene();
  await scene.serve("db", onHost2);
  await scene.serve("agent", { Mode: "global" });
  const [, [, ...bound] = []] = scene.tasks();
  await scene.host(2).kill();
  await scene.pass(20);
  assert.equal(scene.statusOf(2), "down: its daemon has ended without a word");
  assert.ok(scene.finds(3, "box"));
  const [db] = Services.of(scene.manager).status([Services.of(scene.manager).find("db")]);
  assert.match(db?.problems.join() ?? "", /node host2 is down: its daemon has ended/);
  await cluster.during(scene.host(2).start());
  await scene.pass(10);
  assert.deepEqual(scene.tasks()[1], bound);
  assert.equal(scene.host(2).containers.history.filter(({ event }) => event === "start").length, 3);
  assert.ok(
    Services.of(scene.manager)
      .status(Services.of(scene.manager).all())
      .every(({ isSettled }) => isSettled),
  );
});

test("replaces a pinned task after its host reboots", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("db", onHost2);
  const [, before] = scene.tasks();
  await scene.host(2).powerOff();
  await scene.pass(20);
  await scene.cluster.during(scene.host(2).start());
  await scene.pass(3);
  assert.deepEqual(scene.counts(), [0, 1, 0]);
  assert.notDeepEqual(scene.tasks()[1], before);
});

for (const hosts of [3, 2])
  test(`keeps the original tasks after the manager is isolated in a ${hosts}-host cluster`, async () => {
    const { scene, cluster, before } = await busyScene(hosts);
    for (const host of cluster.hosts.slice(1)) cluster.cut(scene.host(1), host);
    await scene.pass(40);
    // With two hosts, the manager cannot tell which side is isolated, so it runs a replacement until the
    // partition heals.
    assert.equal(scene.counts()[0], hosts === 2 ? 2 : 1);
    cluster.heal();
    await scene.pass(15);
    assert.deepEqual(scene.tasks(), before);
  });

test("a node that cannot reach the manager keeps its tasks and gets no new ones", async () => {
  const { scene, cluster, before } = await busyScene();
  cluster.block(scene.host(2));
  await scene.serve("more", { Replicas: 3 });
  await scene.pass(10);
  assert.equal(scene.statusOf(2), "disconnected: its daemon runs, but no manager hears it");
  assert.deepEqual([scene.tasks()[1], scene.tasks().flat().length], [before[1], 6]);
  const health = await cluster.during(scene.host(1).node.health());
  assert.deepEqual(
    health?.unready.map(({ hostname }) => hostname),
    ["host2"],
  );
  cluster.heal();
  await scene.pass(10);
  assert.deepEqual(
    [scene.statusOf(2), scene.tasks()[1], scene.tasks().flat().length],
    ["ready", before[1], 6],
  );
});

test("a node with a full disk reports unready and gets no new tasks, but keeps its tasks and tracks backends", async () => {
  const { scene, before } = await busyScene();
  scene.host(2).isDiskFull = true;
  await scene.serve("more", { Replicas: 3 });
  await scene.pass(5);
  assert.equal(scene.statusOf(2), "unready: its disk is full: make room there");
  assert.deepEqual(
    [scene.tasks()[1], scene.tasks().flat().length, scene.backends(2).length],
    [before[1], 6, 5],
  );
  scene.host(2).isDiskFull = false;
  await scene.pass(10);
  assert.equal(scene.statusOf(2), "ready");
});

test("a host with a stopped daemon can reach new remote containers, and its backends are deprioritized", async () => {
  const { scene, cluster } = await busyScene();
  const targets = () => targetsOf(scene.remotes(3).filter(({ backend }) => backend)).length;
  const ways = () =>
    scene
      .host(2)
      .kernel.all()
      .flatMap(({ object }) => (object.kind === "neighbour" ? [object.address] : []));
  const before = ways();
  await scene.host(2).stop();
  await scene.run(3, "young");
  const [young] = scene.host(3).controller.sandbox("young").endpoints();
  assert.ok(ways().some((address) => young?.record().addresses[0]?.address === `${address}/24`));
  assert.equal(targets(), 1);
  assert.equal(
    targetsOf(scene.remotes(3).filter(({ backend, away }) => backend && away)).length,
    1,
    "still used as a last resort",
  );
  await cluster.during(scene.host(2).start());
  await scene.pass(15);
  assert.deepEqual([targets(), ways().length], [2, before.length + 1]);
});

test("a manager that can reach the leader only through another manager keeps its tasks", async () => {
  const { scene, cluster, before } = await busyScene(3, 3);
  cluster.cut(scene.host(1), scene.host(3));
  await scene.pass(15);
  assert.deepEqual([scene.statusOf(3), scene.tasks()], ["ready", before]);
});

test("a node with a full disk creates a missed network once space is freed", async () => {
  const scene = await ServiceScene.create(2);
  scene.host(2).isDiskFull = true;
  const { id } = await scene.cluster.during(scene.host(1).node.networks.create({ ...front, name: "late" }));
  await scene.pass(1);
  scene.host(2).isDiskFull = false;
  await scene.pass(6);
  assert.equal(scene.host(2).controller.network("late").id, id);
});

test("keeps a task that started during a manager outage", async () => {
  const scene = await ServiceScene.create(2);
  const { cluster } = scene;
  await scene.run(2, "box"); // so host2 has spare addresses
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "front" }] };
  await Services.of(scene.manager).create(ServiceSpec.parse({ Name: "web", Container, ...onHost2 }));
  while (scene.host(2).node.records.all(taskTable).size === 0) await cluster.time.run(0.5);
  await scene.host(1).kill();
  await scene.pass(35);
  const before = scene.tasks();
  await cluster.during(scene.host(1).start());
  await scene.pass(10);
  assert.deepEqual([scene.counts(), scene.tasks()], [[0, 1], before]);
});

test("a node recovers after an address reclaim fails on its full disk", async () => {
  const scene = await ServiceScene.create(2);
  const { cluster } = scene;
  await scene.run(2, "box");
  scene.host(2).isDiskFull = true;
  const { id } = scene.host(1).controller.network("front");
  await assert.rejects(cluster.during(scene.manager.removeNetwork(id)), { code: "NETWORK_HAS_ENDPOINTS" });
  scene.host(2).isDiskFull = false;
  await scene.pass(6);
  assert.deepEqual(scene.host(2).failingJobs(), []);
});

test("lowering the heartbeat timeout loses no tasks, and valid gossip entries are never dropped", async () => {
  const { scene, cluster, before } = await busyScene();
  await cluster.during(scene.manager.update({ heartbeatTimeout: 3_600_000 }));
  await scene.pass(20);
  cluster.cut(scene.host(1), scene.host(3));
  await cluster.during(scene.manager.update({ heartbeatTimeout: 8000 }));
  await scene.pass(2);
  cluster.heal();
  await scene.pass(12);
  assert.deepEqual([scene.statusOf(2), scene.statusOf(3), scene.tasks()], ["ready", "ready", before]);
  await scene.host(2).stop("shutdown");
  await scene.pass(1);
  await cluster.during(scene.host(2).start());
  await scene.pass(10);
  assert.deepEqual(
    cluster.hosts.map(({ node }) => node.droppedEntries),
    [0, 0, 0],
  );
});

test("a worker stopped during a manager outage keeps its tasks", async () => {
  const { scene, cluster, before } = await busyScene();
  for (const number of [1, 2]) await scene.host(number).stop();
  await cluster.during(scene.host(1).start());
  await scene.pass(20);
  assert.deepEqual(
    [scene.statusOf(2), scene.tasks()],
    ["disconnected: its daemon has ended, and no manager has heard why", before],
  );
  const operations = new HostCluster(scene.host(1).node);
  await assert.rejects(operations.removeNode("host2", { force: false }), /node host2 is disconnected/);
});

test("discards the shutdown notice of a down or removed host", async () => {
  const { scene, cluster } = await busyScene();
  for (const number of [2, 3]) await scene.host(number).stop();
  await scene.host(2).powerOff();
  await scene.pass(12);
  const id = scene.idOf(3);
  assert.deepEqual([...scene.host(1).node.records.goodbyes.keys()], [id]);
  await cluster.during(scene.manager.removeNode(id));
  assert.deepEqual(goodbyeTable.list(scene.manager.store), []);
});
