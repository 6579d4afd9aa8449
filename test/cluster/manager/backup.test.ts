// A cluster in memory is restored from a backup.

import assert from "node:assert/strict";
import { test } from "node:test";
import { backupOf } from "../../../src/cluster/index.ts";
import { readBackup } from "../../../src/cluster/manager/backup.ts";
import { managerRoutes } from "../../../src/cluster/manager/routes.ts";
import { taskTable } from "../../../src/services/index.ts";
import { MemoryStore, type Store, writeInPieces } from "../../../src/store/index.ts";
import { MemoryCluster, MemoryHost } from "../node/memory-cluster.ts";
import { ServiceScene } from "../node/service-scene.ts";

/** Returns a backup whose records were not checked. */
async function fileOf(store: Store): Promise<Buffer> {
  return Buffer.concat(await backupOf(store, []));
}

/** Returns a cluster whose only manager is lost, its backup, and its two workers. */
async function withoutManager(seed: number, lostMs: number) {
  const cluster = new MemoryCluster(seed);
  const [lost, heir, worker] = [await cluster.add(), await cluster.add(), await cluster.add()];
  await cluster.time.run(2000);
  const backup = await fileOf(lost.node.manager.store);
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
  await cluster.during(manager.node.restore(await fileOf(manager.node.manager.store), {}));
  assert.deepEqual(manager.node.manager.statusOf(offId), {
    state: "down",
    code: "shutdown",
    reason: "its host has shut down",
  });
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

/** Returns a cluster with one manager and one worker, whose records fill several pieces. */
async function withManyRecords() {
  const cluster = new MemoryCluster(1);
  const [manager, worker] = [await cluster.add(), await cluster.add()];
  const records = Array.from({ length: 2500 }, (_, i) => ({ key: `filling/${i}`, value: i }));
  await cluster.during(writeInPieces(manager.node.manager.store, records));
  return { cluster, manager, worker };
}

test("a backup has the records of its beginning, and one that ends after a piece is refused", async () => {
  const { store } = (await withManyRecords()).manager.node.manager;
  const all = [...store.range("")];
  const [pieces] = await Promise.all([
    backupOf(store, []),
    writeInPieces(store, [{ key: "filling/999", value: -1 }]),
  ]);
  assert.equal(pieces.length, 4);
  assert.deepEqual([...(await readBackup(Buffer.concat(pieces), [])).range("")], all);
  await assert.rejects(readBackup(Buffer.concat(pieces.slice(0, 3)), []), /the file is damaged/);
});

for (const who of ["manager", "worker"] as const)
  test(`a ${who} that is killed after any commit of a restore has either its old records or the backup's, and no rest of the others`, async () => {
    const outcomes = new Set<string>();
    for (let commits = 1; commits <= 6; commits++) {
      const scene = await withManyRecords();
      const { cluster, manager, [who]: host } = scene;
      const backup = await fileOf(manager.node.manager.store);
      await cluster.during(writeInPieces(manager.node.manager.store, [{ key: "filling/later", value: 1 }]));
      if (host !== manager) await manager.kill();
      const killed = new Promise((resolve) => {
        let left = commits;
        const stop = host.store.watch("", () => {
          if (--left > 0) return;
          stop();
          resolve(host.kill());
        });
      });
      host.node.restore(backup, {}).catch(() => {}); // its daemon dies
      await cluster.during(killed);
      await cluster.during(host.start());
      await cluster.time.run(15_000);

      const isRestored = host.node.records.fabric?.restored !== undefined;
      outcomes.add(isRestored ? "restored" : "as before");
      const expected = isRestored ? 2500 : host === manager ? 2501 : 0;
      assert.equal(
        [...host.store.range("manager")].filter(({ key }) => key.includes("/filling/")).length,
        expected,
        `${commits} commits`,
      );
      assert.equal(host.node.isManager, expected > 0);
      if (expected > 0) assert.deepEqual([host.failingJobs(), stateOf(host, host)], [[], "ready"]);
    }
    assert.equal(outcomes.size, 2);
  });

test("large records make small pieces, and no backup ends well that a restore would refuse for its size", async () => {
  const store = new MemoryStore();
  await writeInPieces(
    store,
    Array.from({ length: 9 }, (_, i) => ({ key: `large/${i}`, value: "x".repeat(400_000) })),
  );
  assert.equal(store.revision, 3);
  const pieces = await backupOf(store, []);
  assert.equal(pieces.length, 4);
  for (const most of [
    { plain: 3e6, packed: 1e9 },
    { plain: 1e9, packed: Buffer.concat(pieces).length - 1 },
  ])
    await assert.rejects(backupOf(store, [], most), /too large for a backup/);
});

test("a manager with a damaged task starts, says so, refuses a backup with that task, and takes a good one", async () => {
  const scene = await ServiceScene.create(1);
  const { cluster } = scene;
  const host = scene.host(1);
  const good = await fileOf(scene.manager.store);
  await host.kill();
  await writeInPieces(host.store, [{ key: `manager/${taskTable.folder}waiting/damaged`, value: { id: 1 } }]);
  await cluster.during(host.start());
  await scene.pass(1);
  assert.match(host.failingJobs().join(), /the manager's records/);
  await assert.rejects(backupOf(scene.manager.store, [taskTable]), /waiting\/damaged/);
  const bad = await fileOf(scene.manager.store);
  await assert.rejects(cluster.during(host.node.restore(bad, {})), /the file is damaged/);
  await cluster.during(host.node.restore(good, {}));
  await scene.pass(5);
  assert.deepEqual(host.failingJobs(), []);
});

test("the leader's jobs begin when a damaged task has gone", async () => {
  const scene = await ServiceScene.create(1);
  const host = scene.host(1);
  const key = `${taskTable.folder}waiting/damaged`;
  await host.kill();
  await writeInPieces(host.store, [{ key: `manager/${key}`, value: { id: 1 } }]);
  await scene.cluster.during(host.start());
  await scene.pass(1);
  assert.match(host.failingJobs().join(), /the leader's jobs/);
  await scene.cluster.during(writeInPieces(scene.manager.store, [{ key, value: undefined }]));
  await scene.pass(5);
  assert.deepEqual(host.failingJobs(), []);
});

test("a host in no cluster erases what a killed restore has left, and a restore takes no such rest", async () => {
  const { cluster, backup, heir } = await withoutManager(1, 0);
  const rest = [{ key: "manager-2/rest", value: "secret" }];
  await writeInPieces(heir.store, rest);
  await cluster.during(heir.node.restore(backup, {}));
  const fresh = new MemoryHost(cluster, 9);
  cluster.hosts.push(fresh);
  await cluster.during(fresh.start());
  await fresh.kill();
  await writeInPieces(fresh.store, rest);
  await cluster.during(fresh.start());
  await cluster.time.run(100);
  for (const { store } of [heir, fresh]) assert.equal(store.get("manager-2/rest"), undefined);
});
