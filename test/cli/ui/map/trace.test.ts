import assert from "node:assert/strict";
import { test } from "node:test";
import type { TraceHop } from "../../../../src/api/index.ts";
import { likelyPort, targetOf, traceRequestOf } from "../../../../src/cli/ui/map/trace-form.ts";
import { tracePathOf } from "../../../../src/cli/ui/map/trace-path.ts";
import { sampleNetwork, sampleSummary } from "../../../api/fake-service.ts";
import { sampleCluster, snapshotOf, withFaults } from "../sample-cluster.ts";

test("converts the trace form to a request or returns a validation error", () => {
  const withPort = (port: string) => traceRequestOf({ from: " a", to: "b ", port });
  assert.deepEqual([" ", "1", " 65535/UDP"].map(withPort), [
    { From: "a", To: "b", Protocol: "tcp" },
    { From: "a", To: "b", Protocol: "tcp", Port: 1 },
    { From: "a", To: "b", Protocol: "udp", Port: 65_535 },
  ]);
  for (const port of ["0", "65536", "http", "80/sctp", "-1", "1e3"])
    assert.match(String(withPort(port)), /Enter a port such as/);
  for (const ends of [
    { from: "", to: "b" },
    { from: "a", to: " " },
  ])
    assert.match(String(traceRequestOf({ ...ends, port: "" })), /Enter a source and a destination/);
});

test("suggests a port for a packet trace based on observed traffic", () => {
  const cluster = sampleCluster();
  const flows = cluster.flows.map((flow) => ({
    ...flow,
    ...(flow.Verdict === "denied" && { Port: 53, Protocol: "udp" }),
    ...(flow.Port === 6379 && { Port: undefined, Protocol: "icmp" }),
  }));
  const snapshot = snapshotOf({ ...cluster, flows });
  const item = (name: string) => snapshot.items.find((one) => one.name === `shop_${name}`) ?? assert.fail();
  for (const [client, server, port] of [
    ["report", "db.1", "53/udp"],
    ["proxy.1", "db", "5432"],
    ["app", "cache", ""],
    ["db", "proxy", ""],
  ] as const)
    assert.equal(likelyPort(snapshot, item(client), item(server)), port);
});

test("highlights only the forward path of a traced packet on the map", () => {
  const cardOf = new Map([
    ["container:web@a", "web"],
    ["container:web@b", "other web"],
    ["container:b@b", "namesake"],
    ["node:a", "a"],
    ["node:b", "b"],
  ]);
  const hops = "web@a web@a a@a b@b gone@b a@a".split(" ").map((text): TraceHop => {
    const [Namespace = "", Node = ""] = text.split("@");
    return { Namespace, Node, Direction: "forward", Step: "sent", Text: "", Rules: [] };
  });
  const { cards, lines, last } = tracePathOf(hops, { cardOf });
  assert.deepEqual(
    [cards, lines.map(({ from, to }) => `${from}>${to}`), last],
    [["web", "a", "b"], ["web>a", "a>b"], "a"],
  );
});

test("resolves the item selected on the map to a packet trace destination", () => {
  const cluster = sampleCluster();
  const networks = {
    local: ["loc"],
    client: ["loc"],
    duplicate: ["shop_back"],
    both: ["loc", "shop_back"],
    agent: ["host"],
  };
  const containers = cluster.containers.map(({ Node, Items }, at) => ({
    Node,
    Items: [
      ...Items,
      ...Object.entries(networks).map(([Name, Networks]) => ({
        ...sampleSummary,
        Name,
        Networks,
        IPAddresses: [`10.9.9.${at + 1}`],
      })),
    ],
  }));
  const snapshot = snapshotOf({ ...cluster, containers });
  const item = (name: string) => snapshot.items.find(({ id }) => id.endsWith(`:${name}`));
  for (const [client, server, expected] of [
    ["shop_app", "shop_db", /^shop_db$/],
    ["typed", "shop_db", /^shop_db$/],
    ["node1", "node2", /^192.0.2.2$/],
    ["node1", "shop_db", /^10.0.0.2$/],
    ["agent@node1", "local@node1", /^10.9.9.1$/],
    ["node1", "local@node2", /only connected to local networks on node2/],
    ["node1", "both@node2", /No suitable address/],
    ["client@node1", "local@node1", /^local$/],
    ["client@node1", "local@node2", /only connected to local networks on node2/],
    ["shop_app", "duplicate@node3", /^10.9.9.3$/],
    ["shop_app", "both@node2", /No suitable address/],
    ["shop_app", "agent@node2", /^192.0.2.2$/],
    ["node1", "agent@node2", /^192.0.2.2$/],
    ["node2", "agent@node2", /^127.0.0.1$/],
    ["shop_app", "loc@node2", /No suitable address/],
  ] as const)
    assert.match(
      Object.values(targetOf(snapshot, item(client), item(server) ?? assert.fail())).join(),
      expected,
      `${client} ${server}`,
    );
});

test("a packet trace from a node to a service targets a running task", () => {
  const snapshot = snapshotOf(withFaults(sampleCluster({ replicas: 2 })));
  const item = (name: string) => snapshot.items.find((one) => one.name === name) ?? assert.fail();
  for (const items of [snapshot.items, snapshot.items.toReversed()])
    assert.deepEqual(targetOf({ ...snapshot, items }, item("node1"), item("shop_cache")), { to: "10.0.0.7" });
});

test("a packet trace from a container to a standalone host targets the container's gateway", () => {
  const snapshot = snapshotOf({
    ...sampleCluster({ nodes: 0, stacks: 0 }),
    networks: [sampleNetwork],
    containers: [{ Node: "node1", Items: [sampleSummary] }],
  });
  const [host = assert.fail(), , client] = snapshot.items;
  assert.deepEqual(targetOf(snapshot, client, host), { to: "172.18.0.1" });
});
