import assert from "node:assert/strict";
import { test } from "node:test";
import type { TraceHop } from "../../../src/api/index.ts";
import { likelyPort, traceRequestOf } from "../../../src/ui/map/trace-form.ts";
import { wayOf } from "../../../src/ui/map/trace-way.ts";
import { fabricOf, sampleCluster } from "../sample-cluster.ts";

test("a form becomes a request, or says what is wrong", () => {
  const withPort = (port: string) => traceRequestOf({ from: " a", to: "b ", port });
  assert.deepEqual([" ", "1", " 65535/UDP"].map(withPort), [
    { From: "a", To: "b", Protocol: "tcp" },
    { From: "a", To: "b", Protocol: "tcp", Port: 1 },
    { From: "a", To: "b", Protocol: "udp", Port: 65_535 },
  ]);
  for (const port of ["0", "65536", "http", "80/sctp", "-1", "1e3"])
    assert.match(String(withPort(port)), /should look like/);
  for (const ends of [
    { from: "", to: "b" },
    { from: "a", to: " " },
  ])
    assert.match(String(traceRequestOf({ ...ends, port: "" })), /needs a start and a target/);
});

test("the likely port is the client's own, or else an allowed one of others", () => {
  const cluster = sampleCluster();
  const flows = cluster.flows.map((flow) => ({
    ...flow,
    ...(flow.Verdict === "denied" && { Port: 53, Protocol: "udp" }),
    ...(flow.Port === 6379 && { Port: undefined, Protocol: "icmp" }),
  }));
  const fabric = fabricOf({ ...cluster, flows });
  const item = (name: string) => fabric.items.find((one) => one.name === `shop_${name}`) ?? assert.fail();
  for (const [client, server, port] of [
    ["report", "db.1", "53/udp"],
    ["proxy.1", "db", "5432"],
    ["app", "cache", ""],
    ["db", "proxy", ""],
  ] as const)
    assert.equal(likelyPort(fabric, item(client), item(server)), port);
});

test("a way visits the card of each hop, or that of its node, and the answer adds no lines", () => {
  const cardOf = new Map([
    ["container:web@a", "web"],
    ["container:web@b", "other web"],
    ["container:b@b", "namesake"],
    ["node:a", "a"],
    ["node:b", "b"],
  ]);
  const hops = "web@a web@a a@a b@b gone@b a@a".split(" ").map((text): TraceHop => {
    const [Place = "", Node = ""] = text.split("@");
    return { Place, Node, Way: "there", Step: "sent", Text: "", Rules: [] };
  });
  const { cards, lines, last } = wayOf(hops, { cardOf });
  assert.deepEqual(
    [cards, lines.map(({ from, to }) => `${from}>${to}`), last],
    [["web", "a", "b"], ["web>a", "a>b"], "a"],
  );
});
