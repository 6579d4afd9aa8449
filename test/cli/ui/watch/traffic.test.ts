import assert from "node:assert/strict";
import { test } from "node:test";
import type { Flow, FlowEnd } from "../../../../src/api/index.ts";
import { sampleFlow, sampleSummary } from "../../../api/fake-service.ts";
import { sampleCluster, snapshotOf } from "../sample-cluster.ts";

const containers = [1, 2].map((number) => ({
  Node: `node${number}`,
  Items: [
    { ...sampleSummary, Networks: ["web", "shop_back"], IPAddresses: ["172.18.0.2", `10.0.0.${number}`] },
  ],
}));
const cluster = { ...sampleCluster(), containers };
const container = (Name: string, Network: string, Address: string): FlowEnd => ({
  Kind: "container",
  Name,
  Network,
  Address,
});

for (const [what, scope, To, id, exists] of [
  [
    "a duplicate name on a local network",
    "cluster",
    container("db", "web", "172.18.0.2"),
    "container:db@node2",
    true,
  ],
  [
    "a duplicate name on an overlay",
    "cluster",
    container("db", "shop_back", "10.0.0.2"),
    "container:db@node2",
    true,
  ],
  ["an exited container", "cluster", container("gone", "shop_back", "10.0.0.9"), "container:gone", false],
  [
    "a remote container seen from a worker",
    "node",
    container("far", "shop_back", "10.0.0.9"),
    "container:far",
    true,
  ],
  [
    "a finished task",
    "cluster",
    { ...container("shop_db.7.ab", "shop_back", ""), Service: "shop_db" },
    "service:shop_db",
    true,
  ],
  [
    "an exited container, on a worker",
    "node",
    container("10.0.0.9", "shop_back", "10.0.0.9"),
    "container:10.0.0.9",
    false,
  ],
  [
    "a task not yet reported by its node",
    "cluster",
    container("shop_db.1.0123456789ab", "shop_back", "10.0.0.9"),
    "container:shop_db.1.0123456789ab@node3",
    true,
  ],
  ["a node", "cluster", { Kind: "node", Name: "node3", Address: "" }, "node:node3", true],
  [
    "an external server with a container's name",
    "cluster",
    { Kind: "external", Name: "db", Address: "" },
    "external:db",
    true,
  ],
] as const)
  test(`a flow to ${what} resolves to ${id}`, () => {
    const flow: Flow = {
      ...sampleFlow,
      Node: "node2",
      From: { Kind: "external", Name: "192.0.2.9", Address: "192.0.2.9" },
      To,
    };
    const { traffic, items } = snapshotOf({ ...cluster, scope, flows: [flow] });
    assert.deepEqual(
      traffic.map(({ from, to }) => [from, to]),
      [["external:external clients", id]],
    );
    assert.equal(items.filter((item) => item.id === id).length, Number(exists));
  });

test("aggregates flows by service when there are many tasks, and shows a notice", () => {
  const { traffic, gaps } = snapshotOf(sampleCluster({ replicas: 25 }));
  assert.deepEqual(
    traffic.map(
      ({ fromName, toName, count, bytesPerSecond }) =>
        `${fromName} ${toName} ${count} ${bytesPerSecond / 625}`,
    ),
    [
      "shop_report shop_db 1250 0",
      "shop_proxy shop_app 1250 4000000",
      "shop_app shop_db 1250 100000",
      "shop_app shop_cache 1250 900",
    ],
  );
  assert.match(gaps.join(), /grouped by service/);
  assert.deepEqual(snapshotOf(cluster).gaps, []);
});

test("hides the lowest-traffic flows when there are more than 2000", () => {
  const flows = Array.from(
    { length: 2001 },
    (_, Bytes): Flow => ({
      ...sampleFlow,
      Bytes,
      To: { Kind: "external", Name: `server${Bytes}`, Address: "" },
    }),
  );
  const { traffic, items, gaps } = snapshotOf({ ...cluster, flows });
  assert.deepEqual(
    [traffic.at(-1)?.toName, items.filter(({ kind }) => kind === "external").length],
    ["server1", 2000],
  );
  assert.match(gaps.join(), /flows are hidden/);
});

test("a malicious node cannot hide or misattribute flows reported by another node", () => {
  const forged = Array.from(
    { length: 2000 },
    (_, Port): Flow => ({ ...sampleFlow, Node: "node1", Verdict: "denied", Port }),
  );
  const { traffic } = snapshotOf({
    ...cluster,
    flows: [...forged, { ...sampleFlow, Node: "node2", To: container("db", "shop_back", "172.18.0.2") }],
  });
  assert.equal(traffic.find(({ verdict }) => verdict === "allowed")?.to, "container:db@node2");
});

test("lists one traffic row per port and policy verdict", () => {
  const flow: Flow = {
    ...sampleFlow,
    From: { Kind: "external", Name: "192.0.2.9", Address: "192.0.2.9" },
    To: container("db", "shop_back", "10.0.0.2"),
  };
  const { traffic } = snapshotOf({
    ...cluster,
    flows: [flow, { ...flow, Port: 80 }, { ...flow, Verdict: "denied" }],
  });
  assert.deepEqual(
    traffic.map(({ port, verdict }) => `${port} ${verdict}`),
    ["5432/tcp denied", "5432/tcp allowed", "80/tcp allowed"],
  );
  assert.deepEqual([traffic[0]?.fromName, traffic[0]?.toName], ["external (latest: 192.0.2.9)", "db@node2"]);
});

test("keeps per-task traffic detail for other nodes when one node reports thousands of flows", () => {
  const normal = sampleCluster();
  const flood = Array.from({ length: 2000 }, (_, Port): Flow => ({ ...sampleFlow, Node: "node3", Port }));
  assert.ok(
    snapshotOf({ ...normal, flows: [...normal.flows, ...flood] }).traffic.some(
      ({ toName }) => toName === "shop_db.1",
    ),
  );
});
