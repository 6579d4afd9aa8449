import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { writeBatched } from "../../../src/core/store/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { DiskStore } from "../simulation/disk-store.ts";
import { MemoryCluster, MemoryHost } from "../simulation/memory-cluster.ts";

test("a host that is not in a cluster erases leftover manager records at startup", async () => {
  const cluster = new MemoryCluster(1);
  const host = new MemoryHost(cluster, 1);
  cluster.hosts.push(host);
  await cluster.during(host.start());
  await host.kill();
  const leftovers = ["manager/rest", "manager-2/rest"].map((key) => ({ key, value: "secret" }));
  await writeBatched(host.store, leftovers);
  await cluster.during(host.start());
  await cluster.time.run(100);
  for (const { key } of leftovers) assert.equal(host.store.get(key), undefined, key);
});

for (const [change, apply] of Object.entries({
  "is demoted": ({ node }, leader) => leader.node.setRole(node.records.joined.node, "worker"),
  leaves: ({ node }) => node.leave({ force: false }),
}))
  test(`a host that ${change} erases the copies from before an upgrade`, async (t) => {
    const cluster = new MemoryCluster(1);
    const leader = await cluster.add();
    const host = await cluster.add(change === "leaves" ? "worker" : "manager");
    await host.stop();
    host.root = temporaryDir(t);
    for (const name of ["backup-before-1.1.0", "lock"]) writeFileSync(join(host.root, name), "");
    const erase = t.mock.fn();
    DiskStore.prototype.eraseMigrationCopy = erase;
    t.after(() => delete DiskStore.prototype.eraseMigrationCopy);
    await cluster.during(host.start());
    await cluster.time.run(10_000);
    assert.deepEqual([erase.mock.callCount(), readdirSync(host.root).length], [0, 2]);

    await cluster.during(apply(host, leader));
    await cluster.time.run(5000);
    assert.deepEqual([erase.mock.callCount(), readdirSync(host.root)], [1, ["lock"]]);
  });
