// A node identity belongs to one host. The running host keeps it, and a clone gets an error explaining how to
// rejoin as a new node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { speakerTable } from "../../../src/cluster/manager/clones.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { newId } from "../../../src/core/index.ts";
import { replaceEntries } from "../../store/replace-entries.ts";
import { DaemonLife } from "../node/daemon-life.ts";
import { MemoryHost } from "../node/memory-cluster.ts";
import { memoryConnection } from "../node/memory-connection.ts";
import { ServiceScene } from "../node/service-scene.ts";
import { natAt } from "../wireguard/memory-wireguard.ts";

/** Starts a new host from a copy of another host's store. */
async function copyOf({ cluster }: ServiceScene, original: MemoryHost): Promise<MemoryHost> {
  const copy = new MemoryHost(cluster, cluster.hosts.length + 1);
  cluster.hosts.push(copy);
  await cluster.during(copy.start());
  await copy.kill();
  await cluster.during(replaceEntries(copy.store, [...original.store.range("")]));
  await cluster.during(copy.start());
  return copy;
}

function addressesOf(scene: ServiceScene): readonly string[] {
  return scene.manager
    .nodes()
    .map(({ address }) => address)
    .sort();
}

for (const [what, managers, number] of [
  ["a worker", 1, 3],
  ["the only manager", 1, 1],
  ["one of three managers", 3, 2],
] as const)
  test(`rejects a clone of ${what} without disrupting the original, and lets it rejoin as a new node`, async () => {
    const scene = await ServiceScene.create(3, managers);
    const { cluster } = scene;
    await scene.serve("web", { Replicas: 3 });
    const [tasks, addresses] = [scene.tasks(), addressesOf(scene)];
    const copy = await copyOf(scene, scene.host(number));
    for (let second = 0; second < 30; second++) {
      await scene.pass(1);
      assert.deepEqual(addressesOf(scene), addresses);
      assert.equal(scene.statusOf(number), "ready");
    }
    assert.deepEqual(scene.tasks(), [...tasks, []]);
    assert.match(
      copy.failingJobs().join("\n"),
      new RegExp(
        `copy of node host${number}, which runs at 192.0.2.${number}: .* weft cluster leave --force`,
      ),
    );
    assert.throws(() => copy.node.manager, { code: "NODE_CLONED" });

    await cluster.during(copy.node.leave({ force: true }));
    const token = scene.manager.authority.joinToken("worker");
    const manager = { host: scene.host(1).address, port: 2377 };
    await cluster.during(copy.node.join({ token, manager, advertise: copy.address }));
    await scene.pass(5);
    assert.deepEqual(addressesOf(scene), [...addresses, copy.address]);
    assert.deepEqual(scene.tasks().slice(0, 3), tasks);
  });

test("rejects a clone behind the same NAT", async () => {
  const scene = await ServiceScene.create();
  const { cluster } = scene;
  const nat = natAt(1);
  cluster.wireguard.nats.set(scene.host(3), nat);
  await scene.pass(10);
  const copying = copyOf(scene, scene.host(3));
  cluster.wireguard.nats.set(scene.host(4), nat);
  const copy = await copying;
  await scene.pass(30);
  assert.match(copy.failingJobs().join("\n"), /copy of node host3/);
  assert.deepEqual([scene.statusOf(3), scene.host(3).failingJobs()], ["ready", []]);
});

test("a clone that leaves immediately does not remove the original from the cluster", async () => {
  const scene = await ServiceScene.create();
  await scene.pass(2);
  const copy = await copyOf(scene, scene.host(3));
  await scene.cluster.during(copy.node.leave({ force: true }));
  await scene.pass(10);
  assert.equal(scene.statusOf(3), "ready");
});

for (const end of ["powerOff", "stop"] as const)
  test(`a node migrated to another machine after a ${end} is not treated as a clone`, async () => {
    const scene = await ServiceScene.create();
    await scene.pass(2);
    await scene.host(3)[end]();
    const moved = await copyOf(scene, scene.host(3));
    await scene.pass(20);
    assert.match(moved.failingJobs().join("\n"), /no address or interface 192.0.2.3: .* weft cluster join/);
    const manager = { host: scene.host(1).address, port: 2377 };
    await scene.cluster.during(moved.node.join({ manager, advertise: moved.address }));
    await scene.pass(20);
    assert.deepEqual(addressesOf(scene), ["192.0.2.1", "192.0.2.2", moved.address]);
    assert.equal(scene.statusOf(3), "ready");
    assert.deepEqual(moved.failingJobs(), []);
  });

test("a rejected clone cannot take over while the original's daemon restarts", async () => {
  const scene = await ServiceScene.create();
  await scene.pass(2);
  const copy = await copyOf(scene, scene.host(3));
  await scene.pass(30);
  await scene.host(3).stop();
  await scene.pass(15);
  await assert.rejects(scene.cluster.during(copy.node.managers.call(managerRoutes.addressesTold)), {
    code: "NODE_CLONED",
  });
  assert.equal(await scene.cluster.during(copy.node.health()), undefined);
});

for (const restarts of [1, 2])
  test(`delayed heartbeats from an old daemon do not trigger clone detection (restarts: ${restarts})`, async () => {
    const scene = await ServiceScene.create();
    const [{ cluster }, host] = [scene, scene.host(3)];
    await scene.pass(2);
    const ofFormerDaemon = memoryConnection({
      cluster,
      host,
      life: new DaemonLife(cluster.time),
      address: scene.host(1).address,
      credentials: host.node.records.joined.credentials,
      daemon: speakerTable.get(scene.manager.store, scene.idOf(3))?.id ?? assert.fail(),
      isRemoved: () => false,
    });
    for (let done = 0; done < restarts; done++) {
      await host.kill();
      await cluster.during(host.start());
      await scene.pass(2);
    }
    const late = { Run: newId(cluster.random), KeysRevision: 0, CasRevision: 0, Released: [], Hindrance: "" };
    for (let sent = 0; sent < 3; sent++) {
      await cluster.during(ofFormerDaemon.call(managerRoutes.heartbeat, late).catch(() => {})); // the response is ignored
      await scene.pass(5);
    }
    assert.deepEqual([scene.statusOf(3), host.failingJobs()], ["ready", []]);
  });
