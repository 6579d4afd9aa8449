// Backup and restore tests against an in-memory cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createBackup } from "../../../src/cluster/index.ts";
import { readBackup } from "../../../src/cluster/manager/backup.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { MemoryStore, type Store, writeBatched } from "../../../src/core/store/index.ts";
import { taskTable } from "../../../src/services/index.ts";
import { MemoryCluster, MemoryHost } from "../simulation/memory-cluster.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Backs up a store without validating its records. */
async function rawBackup(store: Store): Promise<Buffer> {
  return Buffer.concat(await createBackup(store, []));
}

/** Creates a cluster with two workers, takes a backup, then kills the only manager. */
async function withoutManager(seed: number, lostMs: number) {
  const cluster = new MemoryCluster(seed);
  const [lost, target, worker] = [await cluster.add(), await cluster.add(), await cluster.add()];
  await cluster.time.run(2000);
  const backup = await rawBackup(lost.node.manager.store);
  await lost.kill();
  await cluster.time.run(lostMs);
  return { cluster, backup, lost, target, worker };
}

function stateOf(manager: MemoryHost, { node }: MemoryHost) {
  return manager.node.manager.statusOf(node.records.joined.node).state;
}

for (const lostMs of [0, 3000, 60_000])
  test(`a restored manager waits for a node to reconnect before marking it ready (${lostMs} ms outage)`, async () => {
    for (const seed of [1, 2, 3]) {
      const { cluster, backup, target, worker } = await withoutManager(seed, lostMs);
      cluster.block(worker);
      await cluster.during(target.node.restore(backup, {}));
      assert.deepEqual([stateOf(target, target), stateOf(target, worker)], ["ready", "disconnected"]);

      cluster.heal();
      for (let waitedMs = 0; stateOf(target, worker) !== "ready"; waitedMs += 50) {
        assert.ok(waitedMs < 8000, `seed ${seed}: the worker did not reconnect`);
        await cluster.time.run(50);
      }
      const { Restored } = await cluster.during(worker.node.managers.call(managerRoutes.status));
      assert.ok(Restored > 0);
    }
  });

test("the previous manager rejoins the restored cluster as a worker", async () => {
  const { cluster, backup, lost, target } = await withoutManager(1, 0);
  await cluster.during(target.node.restore(backup, {}));
  await cluster.during(lost.start());
  await cluster.time.run(30_000);
  assert.equal(stateOf(target, lost), "ready");
  assert.throws(() => lost.node.manager, { code: "NOT_A_MANAGER" });
});

test("workers reconnect when a backup is restored on a new host with the old manager's address", async () => {
  const { cluster, backup, target, worker } = await withoutManager(1, 0);
  const fresh = new MemoryHost(cluster, 1);
  cluster.hosts[0] = fresh;
  await cluster.during(fresh.start());
  await cluster.during(fresh.node.restore(backup, { advertise: fresh.address }));
  await cluster.time.run(10_000);
  assert.deepEqual(
    fresh.node.manager
      .nodes()
      .flatMap(({ hostname, hasNameCollision }) => (hasNameCollision ? [] : hostname))
      .sort(),
    ["host1", "host2", "host3"],
  );
  assert.equal(fresh.node.manager.nodes().length, 3);
  assert.deepEqual([stateOf(fresh, target), stateOf(fresh, worker)], ["ready", "ready"]);
});

test("marks powered-off hosts down within the heartbeat timeout after a restore", async () => {
  const { cluster, backup, lost, target, worker } = await withoutManager(1, 0);
  const dead = target.node.records.nodes.filter(({ hostname }) => hostname !== target.name);
  await lost.powerOff();
  await worker.powerOff();
  const start = cluster.time.monotonic();
  await cluster.during(target.node.restore(backup, {}));
  assert.ok(cluster.time.monotonic() - start < 5000, "restore must not wait for powered-off hosts");
  await cluster.time.run(10_000);
  assert.deepEqual(
    dead.map(({ id }) => target.node.manager.statusOf(id).state),
    ["down", "down"],
  );
});

test("a node that was down at backup time stays down after a restore", async () => {
  const cluster = new MemoryCluster(1);
  const [manager, off, blocked] = [await cluster.add(), await cluster.add(), await cluster.add()];
  const [offId, blockedId] = [off.node.records.joined.node, blocked.node.records.joined.node];
  await off.stop("shutdown");
  cluster.block(blocked);
  await cluster.during(manager.node.restore(await rawBackup(manager.node.manager.store), {}));
  assert.deepEqual(manager.node.manager.statusOf(offId), {
    state: "down",
    code: "shutdown",
    reason: "host was shut down",
  });
  await cluster.time.run(20_000);
  assert.match(manager.node.manager.statusOf(blockedId).reason, /since the cluster was restored/);
});

test("refuses to restore a backup that is corrupt or does not match the node", async () => {
  const { cluster, backup, target } = await withoutManager(1, 0);
  await assert.rejects(
    cluster.during(target.node.restore(backup.subarray(0, 40), {})),
    /the file is corrupt/,
  );
  await assert.rejects(
    cluster.during(target.node.restore(backup, { advertise: "eth1" })),
    /cannot change an existing node's addresses/,
  );
  const late = await new MemoryCluster("another cluster").add();
  await assert.rejects(cluster.during(late.node.restore(backup, {})), /this node is not in the backup/);
  assert.throws(() => target.node.manager, { code: "NOT_A_MANAGER" });
});

/** Creates a two-node cluster with enough records to span several backup chunks. */
async function withManyRecords() {
  const cluster = new MemoryCluster(1);
  const [manager, worker] = [await cluster.add(), await cluster.add()];
  const records = Array.from({ length: 2500 }, (_, i) => ({ key: `filling/${i}`, value: i }));
  await cluster.during(writeBatched(manager.node.manager.store, records));
  return { cluster, manager, worker };
}

test("a backup is a consistent snapshot despite concurrent writes", async () => {
  const { store } = (await withManyRecords()).manager.node.manager;
  const all = [...store.range("")];
  const [chunks] = await Promise.all([
    createBackup(store, []),
    writeBatched(store, [{ key: "filling/999", value: -1 }]),
  ]);
  assert.equal(chunks.length, 4);
  assert.deepEqual([...(await readBackup(Buffer.concat(chunks), [])).range("")], all);
  await assert.rejects(readBackup(Buffer.concat(chunks.slice(0, 3)), []), /the file is corrupt/);
});

for (const role of ["manager", "worker"] as const)
  test(`restore is all-or-nothing when the ${role} running it is killed partway through`, async () => {
    const outcomes = new Set<string>();
    for (let commits = 1; commits <= 6; commits++) {
      const fixture = await withManyRecords();
      const { cluster, manager, [role]: host } = fixture;
      const backup = await rawBackup(manager.node.manager.store);
      await cluster.during(writeBatched(manager.node.manager.store, [{ key: "filling/later", value: 1 }]));
      if (host !== manager) await manager.kill();
      const killed = new Promise((resolve) => {
        let left = commits;
        const stop = host.store.watch("", () => {
          if (--left > 0) return;
          stop();
          resolve(host.kill());
        });
      });
      host.node.restore(backup, {}).catch(() => {}); // killed midway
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

test("refuses to create a backup that would be too large to restore", async () => {
  const store = new MemoryStore();
  await writeBatched(
    store,
    Array.from({ length: 9 }, (_, i) => ({ key: `large/${i}`, value: "x".repeat(400_000) })),
  );
  assert.equal(store.revision, 3);
  const chunks = await createBackup(store, []);
  assert.equal(chunks.length, 4);
  for (const limits of [
    { plain: 3e6, packed: 1e9 },
    { plain: 1e9, packed: Buffer.concat(chunks).length - 1 },
  ])
    await assert.rejects(createBackup(store, [], limits), /too large to back up/);
});

test("restoring a valid backup repairs a manager that has a corrupt task record", async () => {
  const fixture = await ServiceFixture.create(1);
  const { cluster } = fixture;
  const host = fixture.host(1);
  const good = await rawBackup(fixture.manager.store);
  await host.kill();
  await writeBatched(host.store, [
    { key: `manager/${taskTable.keyPrefix}waiting/damaged`, value: { id: 1 } },
  ]);
  await cluster.during(host.start());
  await fixture.pass(1);
  assert.match(host.failingJobs().join(), /manager state watch/);
  await assert.rejects(createBackup(fixture.manager.store, [taskTable]), /waiting\/damaged/);
  const bad = await rawBackup(fixture.manager.store);
  await assert.rejects(cluster.during(host.node.restore(bad, {})), /the file is corrupt/);
  await cluster.during(host.node.restore(good, {}));
  await fixture.pass(5);
  assert.deepEqual(host.failingJobs(), []);
});

test("the leader's background jobs resume once a corrupt task record is deleted", async () => {
  const fixture = await ServiceFixture.create(1);
  const host = fixture.host(1);
  const key = `${taskTable.keyPrefix}waiting/damaged`;
  await host.kill();
  await writeBatched(host.store, [{ key: `manager/${key}`, value: { id: 1 } }]);
  await fixture.cluster.during(host.start());
  await fixture.pass(1);
  assert.match(host.failingJobs().join(), /leader jobs/);
  await fixture.cluster.during(writeBatched(fixture.manager.store, [{ key, value: undefined }]));
  await fixture.pass(5);
  assert.deepEqual(host.failingJobs(), []);
});

test("cleans up the records left by an interrupted restore", async () => {
  const { cluster, backup, target } = await withoutManager(1, 0);
  const leftovers = [{ key: "manager-2/rest", value: "secret" }];
  await writeBatched(target.store, leftovers);
  await cluster.during(target.node.restore(backup, {}));
  const fresh = new MemoryHost(cluster, 9);
  cluster.hosts.push(fresh);
  await cluster.during(fresh.start());
  await fresh.kill();
  await writeBatched(fresh.store, leftovers);
  await cluster.during(fresh.start());
  await cluster.time.run(100);
  for (const { store } of [target, fresh]) assert.equal(store.get("manager-2/rest"), undefined);
});
