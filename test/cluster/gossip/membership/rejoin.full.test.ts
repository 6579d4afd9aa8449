// Random crashes, departures and partitions, after which the nodes return under new names and addresses.
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { TestCluster } from "../cluster-fixture.ts";
import { clusterSize, outages, runOutage } from "../node-outage.ts";

test("whoever returns under whatever name finds the cluster, as long as one node stayed", async () => {
  const runs = fc.asyncProperty(fc.integer(), outages, async (seed, schedule) => {
    const cluster = new TestCluster(seed);
    try {
      const nodes = [...(await cluster.startMany(clusterSize))];
      cluster.timers.advance(2000);
      const start = (name: string, address: string) => cluster.start(name, {}, address);
      for (const absence of schedule) await runOutage(cluster, nodes, absence, start);
      cluster.network.heal();
      cluster.timers.advance(60_000);
      const names = nodes.map(({ membership }) => membership.self);
      for (const { membership } of nodes) {
        const seen = membership.members().map(({ name, state }) => `${name} ${state}`);
        assert.deepEqual(seen.sort(), names.map((name) => `${name} alive`).sort(), membership.self);
      }
    } finally {
      cluster.close();
    }
  });
  await fc.assert(runs, { numRuns: 200, seed: 20261 });
});
