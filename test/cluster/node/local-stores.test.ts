import assert from "node:assert/strict";
import { test } from "node:test";
import { writeBatched } from "../../../src/core/store/index.ts";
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
