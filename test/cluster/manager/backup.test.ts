// A cluster in memory is restored from a backup.

import assert from "node:assert/strict";
import { test } from "node:test";
import { backupOf } from "../../../src/cluster/index.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { MemoryCluster, MemoryHost } from "../node/memory-cluster.ts";

/** Returns a cluster whose only manager is lost, its backup, and its two workers. */
async function withoutManager(seed: number, lostMs: number) {
  const cluster = new MemoryCluster(seed);
  const [lost, heir, worker] = [await cluster.add(), await cluster.add(), await cluster.add()];
  await cluster.time.run(2000);
  const backup = backupOf(lost.node.manager.store);
  await lost.kill();
  await cluster.time.run(lostMs);
  return { cluster, backup, lost, heir, worker };
}

function stateOf(manager: MemoryHost, { node }: MemoryHost) {
  return manager.node.manager.statusOf(node.records.joined.node).state;
}

for (const lostMs of [0, 3000, 60_000])
  test(`a restored manager calls a node ready only when the node asks it, after ${lostMs} ms without a manager`, async () => {
    for (const seed of [1, 2, 3]) {
      const { cluster, backup, heir, worker } = await withoutManager(seed, lostMs);
      cluster.block(worker);
      await cluster.during(heir.node.restore(backup, {}));
      assert.deepEqual([stateOf(heir, heir), stateOf(heir, worker)], ["ready", "disconnected"]);

      cluster.heal();
      for (let waitedMs = 0; stateOf(heir, worker) !== "ready"; waitedMs += 50) {
        assert.ok(waitedMs < 8000, `seed ${seed}: the worker has not found the manager`);
        await cluster.time.run(50);
      }
      const { Restored } = await cluster.during(worker.node.managers.call(managerRoutes.status));
      assert.ok(Restored > 0);
    }
  });

test("the former manager returns as a worker of the restored cluster", async () => {
  const { cluster, backup, lost, heir } = await withoutManager(1, 0);
  await cluster.during(heir.node.restore(backup, {}));
  await cluster.during(lost.start());
  await cluster.time.run(30_000);
  assert.equal(stateOf(heir, lost), "ready");
  assert.throws(() => lost.node.manager, { code: "NOT_A_MANAGER" });
});

test("a new host with the lost manager's address and name replaces that node, and the workers find it", async () => {
  const { cluster, backup, heir, worker } = await withoutManager(1, 0);
  const fresh = new MemoryHost(cluster, 1);
  cluster.hosts[0] = fresh;
  await cluster.during(fresh.start());
  await cluster.during(fresh.node.restore(backup, { advertise: fresh.address }));
  await cluster.time.run(10_000);
  assert.deepEqual(
    fresh.node.manager
      .nodes()
      .flatMap(({ hostname, isNamesake }) => (isNamesake ? [] : hostname))
      .sort(),
    ["host1", "host2", "host3"],
  );
  assert.equal(fresh.node.manager.nodes().length, 3);
  assert.deepEqual([stateOf(fresh, heir), stateOf(fresh, worker)], ["ready", "ready"]);
});

test("after a restore, dead hosts are down within the heartbeat timeout, although the manager hears nobody", async () => {
  const { cluster, backup, lost, heir, worker } = await withoutManager(1, 0);
  const dead = heir.node.records.nodes.filter(({ hostname }) => hostname !== heir.name);
  await lost.powerOff();
  await worker.powerOff();
  const began = cluster.time.monotonic();
  await cluster.during(heir.node.restore(backup, {}));
  assert.ok(cluster.time.monotonic() - began < 5000, "the restore waits for hosts that are off");
  await cluster.time.run(10_000);
  assert.deepEqual(
    dead.map(({ id }) => heir.node.manager.statusOf(id).state),
    ["down", "down"],
  );
});

test("a node that was down in the backup stays down, and one that is not heard keeps the restore as its reason", async () => {
  const cluster = new MemoryCluster(1);
  const [manager, off, blocked] = [await cluster.add(), await cluster.add(), await cluster.add()];
  const [offId, blockedId] = [off.node.records.joined.node, blocked.node.records.joined.node];
  await off.stop("shutdown");
  cluster.block(blocked);
  await cluster.during(manager.node.restore(backupOf(manager.node.manager.store), {}));
  assert.deepEqual(manager.node.manager.statusOf(offId), { state: "down", reason: "its host has shut down" });
  await cluster.time.run(20_000);
  assert.match(manager.node.manager.statusOf(blockedId).reason, /restored the cluster/);
});

test("a restore is refused, and changes nothing, if the file is damaged or the host would get other addresses", async () => {
  const { cluster, backup, heir } = await withoutManager(1, 0);
  await assert.rejects(cluster.during(heir.node.restore(backup.subarray(0, 40), {})), /the file is damaged/);
  await assert.rejects(
    cluster.during(heir.node.restore(backup, { advertise: "eth1" })),
    /keeps its addresses/,
  );
  const late = await new MemoryCluster("another cluster").add();
  await assert.rejects(cluster.during(late.node.restore(backup, {})), /not a node in the backup/);
  assert.throws(() => heir.node.manager, { code: "NOT_A_MANAGER" });
});
