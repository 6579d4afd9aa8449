// The network database on weft's own membership layer, while nodes leave, crash and return under new names and addresses.
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { NetworkDb } from "../../../../src/cluster/gossip/index.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";
import { clusterSize, outages, runOutage } from "../node-outage.ts";
import { bytes, seen } from "./cluster-fixture.ts";

const options = { tombstoneTime: 60_000, leftNetworkTime: 65_000 };

/** A cluster whose nodes each own one entry of a shared table. */
class DatabaseCluster {
  readonly cluster: TestCluster;
  readonly #databases = new Map<TestNode, NetworkDb>();
  #entries = 0;

  constructor(seed: number) {
    this.cluster = new TestCluster(seed);
  }

  start(name: string, address: string): TestNode {
    const { timers, random } = this.cluster;
    const database = new NetworkDb({ timers, random, log: { warn: () => {}, info: () => {} } }, options);
    const node = this.cluster.start(name, { delegate: database }, address);
    database.start(node.membership);
    void database.joinNetwork("n1");
    database.create("n1", "t", `${name} ${this.#entries++}`, bytes(name));
    this.#databases.set(node, database);
    return node;
  }

  async leave(node: TestNode): Promise<void> {
    this.database(node).leave();
    await node.membership.leave(2000);
  }

  database(node: TestNode): NetworkDb {
    return this.#databases.get(node) ?? assert.fail();
  }

  close(): void {
    for (const database of this.#databases.values()) database.stop();
    this.cluster.close();
  }
}

test("each node has the entries of all nodes that are there, and no others", async () => {
  const runs = fc.asyncProperty(fc.integer(), outages, async (seed, schedule) => {
    const databases = new DatabaseCluster(seed);
    const { cluster } = databases;
    try {
      const nodes: TestNode[] = [];
      for (let i = 1; i <= clusterSize; i++) {
        const node = databases.start(`n${i}`, `10.0.0.${i}`);
        if (nodes[0] !== undefined) await cluster.settle(node.membership.join([nodes[0].socketAddress]));
        nodes.push(node);
      }
      await cluster.run(5000);
      for (const absence of schedule)
        await runOutage(
          cluster,
          nodes,
          absence,
          (name, address) => databases.start(name, address),
          (node) => databases.leave(node),
        );
      cluster.network.heal();
      await cluster.run(120_000);
      const owners = nodes.map(({ membership }) => membership.self).sort();
      for (const node of nodes) {
        const name = node.membership.self;
        assert.deepEqual([...databases.database(node).members("n1")].sort(), owners, name);
        assert.deepEqual(Object.values(seen(databases.database(node))).sort(), owners, name);
      }
    } finally {
      databases.close();
    }
  });
  await fc.assert(runs, { numRuns: 60, seed: 20262 });
});
