import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { type ClusterFeature, ClusterTable } from "../../src/cluster/index.ts";
import { tablesWith } from "../../src/cluster/manager/tables.ts";
import { RecordChanges } from "../../src/cluster/protocol.ts";
import type { Audience } from "../../src/cluster/records/cluster-table.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { noteFeature, noteTable, postNote } from "./example-feature.ts";
import { MemoryCluster } from "./simulation/memory-cluster.ts";
import type { MemoryHost } from "./simulation/memory-host.ts";

async function clusterWith(features: readonly ClusterFeature[]) {
  const cluster = new MemoryCluster("features", features);
  const [manager, one, two] = [await cluster.add("manager"), await cluster.add(), await cluster.add()];
  return { cluster, manager, one, two };
}

test("the example cluster extension replicates records to all nodes", async () => {
  const { cluster, manager, one, two } = await clusterWith([noteFeature]);
  const post = (host: MemoryHost, Text: string) =>
    cluster.during(host.node.managers.call(postNote, { Text }));
  const notes = () =>
    cluster.hosts.map(({ node }) =>
      Array.from(node.records.all(noteTable).values(), ({ text }) => text)
        .sort()
        .join(),
    );
  await post(one, "hello");
  await post(two, "bye");
  await cluster.time.run(100);
  assert.deepEqual(notes(), ["bye,hello", "bye,hello", "bye,hello"]);
  await assert.rejects(post(one, "x".repeat(201)));

  await cluster.during(two.node.leave({ force: false }));
  await cluster.time.run(100);
  assert.deepEqual(notes(), ["hello", "hello", ""]);
  await cluster.time.run(71_000);
  assert.deepEqual([notes(), manager.failingJobs()], [["", "", ""], []]);
});

test("replicates each record only to the nodes that need it", async () => {
  const table = (name: string, audience: Audience) =>
    new ClusterTable({ name, schema: z.number(), audience });
  const [secret, perNode] = [table("secret", "managers"), table("own", "one node")];
  const feature: ClusterFeature = {
    tables: [secret, perNode],
    leaderJobs: ({ store }) => [
      {
        name: "count",
        delayMs: 3_600_000,
        watches: [secret],
        run: async () => assert.ok(secret.list(store).length === 0, "it is no secret"),
      },
    ],
    nodeJobs: ({ records }) => [
      { name: "look", run: async () => assert.ok(records.all(perNode).size === 0, "it is mine") },
    ],
  };
  const { cluster, manager, one } = await clusterWith([feature]);
  const sent = new Set<string>();
  cluster.exchanges.subscribe(({ caller, operation, response }) => {
    if (operation !== "records") return;
    for (const key of Object.keys(RecordChanges.parse(response).Records))
      if (/^(secret|own)\//.test(key)) sent.add(`${key.split("/")[0]} to ${caller.name}`);
  });
  const { store } = manager.node.manager;
  await assert.rejects(
    store.transact((transaction) => perNode.put(transaction, one.node.records.joined.node, 1)),
    /a node ID and a slash/,
  );
  const key = `${one.node.records.joined.node}/x`;
  await store.transact((transaction) => {
    for (const each of [secret, perNode]) each.put(transaction, key, 1);
  });
  await cluster.time.run(100);
  assert.deepEqual([...sent], ["own to host2"]);
  assert.deepEqual(
    cluster.hosts.map((host) => host.failingJobs()),
    [["count: it is no secret"], ["look: it is mine"], []],
  );
});

test("rejects two cluster extensions that use the same key prefix in the store", () => {
  assert.throws(() => tablesWith([noteFeature, noteFeature]), /duplicate table prefix notes\//);
});

test("the example in the docs matches example-feature.ts", () => {
  const read = (path: string) => readFileSync(join(repositoryDir(), path), "utf8");
  const example = read("test/cluster/example-feature.ts");
  assert.ok(
    read("docs/contributing/cluster-features.md").includes(
      example.slice(example.indexOf("const lifetimeMs")),
    ),
  );
});

test("the code in src/cluster does not reference the service orchestration layer", () => {
  const dir = join(repositoryDir(), "src/cluster");
  const files = readdirSync(dir, { recursive: true, encoding: "utf8" }).filter((file) =>
    file.endsWith(".ts"),
  );
  assert.ok(files.length > 0);
  assert.deepEqual(
    files.filter((file) => /service/i.test(readFileSync(join(dir, file), "utf8"))),
    [],
  );
});
