// A cluster in memory is restored from a backup.

import assert from "node:assert/strict";
import { test } from "node:test";
import { backupOf } from "../../../src/cluster/index.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { MemoryCluster, type MemoryHost } from "../node/memory-cluster.ts";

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
