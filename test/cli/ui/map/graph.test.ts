import assert from "node:assert/strict";
import { test } from "node:test";
import { foldCards, mainLines, widthOf } from "../../../../src/cli/ui/map/fold.ts";
import { type Graph, graphOf, type Line, type View } from "../../../../src/cli/ui/map/graph.ts";
import type { Snapshot } from "../../../../src/cli/ui/snapshot.ts";
import { plainItem } from "../../../../src/cli/ui/watch/items.ts";
import { sampleSummary } from "../../../api/fake-service.ts";
import { sampleCluster, snapshotOf, withFaults } from "../sample-cluster.ts";

const snapshot = snapshotOf(withFaults(sampleCluster({ replicas: 2 })));
const draw = (view: Partial<View>, shown: Snapshot = snapshot) =>
  graphOf(shown, { groupBy: "network", unfolded: new Set(), ...view });

/** Returns the card titles in each group, with a "!" appended for each problem. */
function groupsOf({ groups, cards }: Graph): Record<string, string> {
  const textOf = (id: string) =>
    cards
      .filter(({ group }) => group === id)
      .map(({ title, problems }) => title + "!".repeat(problems.length));
  return Object.fromEntries(groups.map(({ id, title }) => [title, textOf(id).join(" ")]));
}

function linesOf({ cards, lines }: Graph): readonly string[] {
  const titleOf = (card: string) => cards.find(({ id }) => id === card)?.title;
  return lines
    .map(
      ({ from, to, kind, label, bytesPerSecond }) =>
        `${titleOf(from)} ${titleOf(to)} ${kind} ${label} ${bytesPerSecond}`,
    )
    .sort();
}

test("the network view combines all tasks of a service into one card", () => {
  const graph = draw({});
  assert.deepEqual(groupsOf(graph), {
    nodes: "node1 node2 node3!",
    shop_back: "shop_cache! shop_db shop_report",
    "shop_back + shop_front": "shop_app",
    shop_front: "shop_proxy",
  });
  const { subtitle, engines, members } =
    graph.cards.find(({ title }) => title === "shop_proxy") ?? assert.fail();
  assert.deepEqual([subtitle, engines, members.length], ["2/2 tasks", "docker, weft", 2]);
  assert.deepEqual(linesOf(graph), [
    "shop_app shop_cache allowed 6379/tcp 3600",
    "shop_app shop_db allowed 5432/tcp 400000",
    "shop_proxy shop_app allowed 8000/tcp 16000000",
    "shop_report shop_db denied 5432/tcp 0",
  ]);
});

test("the node view flags a service only on the node where its task is failing", () => {
  const graph = draw(
    { groupBy: "node" },
    { ...snapshot, items: [...snapshot.items, { ...plainItem("service", "idle"), state: "0/0 tasks" }] },
  );
  assert.deepEqual(groupsOf(graph), {
    node1: "node1 shop_app shop_cache! shop_proxy shop_report",
    node2: "node2 shop_cache shop_db shop_proxy",
    node3: "node3! shop_app shop_db shop_report",
    "not scheduled": "idle",
  });
  assert.deepEqual(
    graph.cards.filter(({ title }) => title === "shop_cache").map(({ subtitle }) => subtitle),
    ["0/1 here", "1/1 here"],
  );
  assert.equal(graph.cardOf.get("service:shop_db"), undefined);
});

test("an expanded service shows a separate card and edges for each task", () => {
  const graph = draw({ unfolded: new Set(["service:shop_cache"]) });
  assert.equal(groupsOf(graph).shop_back, "shop_cache! shop_cache.1! shop_cache.2 shop_db shop_report");
  assert.ok(linesOf(graph).includes("shop_app shop_cache.2 allowed 6379/tcp 1800"));
});

test("groups external hosts into inbound clients and outbound servers", () => {
  const items = [
    plainItem("node", "a"),
    plainItem("network", "bridge", "a"),
    plainItem("network", "new", "a"),
    plainItem("container", "alone", "a"),
    plainItem("external", "external clients"),
    plainItem("external", "example.org"),
  ];
  assert.deepEqual(groupsOf(draw({}, { ...snapshot, items })), {
    "this host": "a",
    new: "",
    "no network": "alone",
    inbound: "external clients",
    outbound: "example.org",
  });
  assert.equal(
    groupsOf(draw({}, { ...snapshot, items: [...items, plainItem("node", "b")] }))["new on a"],
    "",
  );
});

test("draws lost connectivity as an edge between the two affected nodes", () => {
  const problem = {
    Code: "disk" as const,
    Reason: "disk/test",
    Args: {},
    Subject: "",
    Check: "",
    Level: "problem",
    Found: "gone",
    Advice: "",
    about: ["node:node1", "node:node2"],
  } as const;
  const traffic = [10, 9, 8, 7, 6].map((port) => ({
    ...(snapshot.traffic[0] ?? assert.fail()),
    port: `${port}`,
  }));
  const problems = [{ ...problem, isLoss: true } as const, { ...problem, Found: "both lack a module" }];
  assert.deepEqual(linesOf(draw({}, { ...snapshot, traffic, problems })), [
    "node1 node2 lost gone 0",
    "shop_report shop_db denied 6, 7, 8 and 2 more 0",
  ]);
});

test("keeps failing services visible when a large map is collapsed", () => {
  const large = snapshotOf({
    ...withFaults(sampleCluster({ nodes: 20, stacks: 2, replicas: 20 })),
    flows: [],
  });
  const fold: View["fold"] = (cards) => foldCards(cards, ({ title }) => title === "shop_report");
  const graph = draw({ groupBy: "node", fold }, large);
  assert.equal(groupsOf(graph).node1, "node1 blog_app blog_cache blog_db shop_cache! shop_report 5 more");
  assert.equal(graph.cardOf.size, 220);
  assert.equal(groupsOf(draw({ fold }, large)).nodes, "node1 node2 node20! 17 more");
  const problems = large.problems
    .slice(0, 1)
    .map((problem) => ({ ...problem, about: large.items.map(({ id }) => id) }));
  assert.equal(groupsOf(draw({ fold }, { ...large, problems })).nodes, "node1! node2! node3! 17 more!");
  assert.deepEqual(groupsOf(draw({ fold })), groupsOf(draw({})));
});

test("when there are too many edges to draw, keeps the selected, denied and busiest ones", () => {
  const line = (from: string, fields: Partial<Line> = {}): Line => ({
    from,
    to: "server",
    kind: "allowed",
    label: "",
    bytesPerSecond: 0,
    ...fields,
  });
  const special = [
    line("chosen"),
    line("a", { to: "chosen" }),
    line("b", { kind: "denied" }),
    line("c", { bytesPerSecond: 1e6 }),
  ];
  const main = mainLines(
    [...Array.from({ length: 99 }, (_, at) => line(`${at}`, { bytesPerSecond: 1000 })), ...special],
    new Set(["chosen"]),
  );
  assert.deepEqual(main.slice(56), special);
  assert.deepEqual(
    [0, 999, 1000, 1e4, 1e8, 1e12].map((bytesPerSecond) => widthOf({ bytesPerSecond })),
    [1.5, 1.5, 2.5, 3.5, 7.5, 7.5],
  );
});

test("a collapsed map puts all networks after the first 100 in one group", () => {
  const items = Array.from({ length: 102 }, (_, at) => ({
    ...plainItem("container", `${at}`),
    networks: [`network:${at}`],
  }));
  assert.equal(
    groupsOf(draw({ fold: (cards) => cards }, { ...snapshot, items }))["other networks"],
    "100 101",
  );
  assert.equal(draw({}, { ...snapshot, items }).groups.length, 102);
});

test("keeps external servers in a separate group even when there are 100 networks", () => {
  const items = Array.from({ length: 100 }, (_, at) => [
    { ...plainItem("container", `${at}`), networks: [`network:${at}`] },
    plainItem("external", `s${at}`),
  ]).flat();
  const fold: View["fold"] = (cards) => foldCards(cards, () => false);
  assert.equal(groupsOf(draw({ fold }, { ...snapshot, items })).outbound, "s0 s1 s2 97 more");
});

test("a service's replica count covers only local tasks when viewed from a worker", () => {
  const items = [plainItem("service", "web"), { ...plainItem("container", "web.1"), service: "service:web" }];
  assert.equal(draw({}, { ...snapshot, items }).cards[0]?.subtitle, "1/1 here");
});

test("groups services and their tasks by stack, and containers by Compose project", () => {
  const Items = [
    { ...sampleSummary, Name: "wiki-web-1", Labels: { "com.docker.compose.project": "wiki" } },
    { ...sampleSummary, Name: "debug", Labels: {} },
  ];
  const shown = snapshotOf({ ...sampleCluster(), flows: [], containers: [{ Node: "node1", Items }] });
  assert.deepEqual(groupsOf(draw({ groupBy: "stack", unfolded: new Set(["service:shop_db"]) }, shown)), {
    nodes: "node1 node2 node3",
    shop: "shop_app shop_cache shop_db shop_db.1 shop_proxy shop_report",
    wiki: "wiki-web-1",
    "no stack": "debug",
  });
});
