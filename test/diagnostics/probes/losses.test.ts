import assert from "node:assert/strict";
import { test } from "node:test";
import type { Id } from "../../../src/core/index.ts";
import { lossesOf } from "../../../src/diagnostics/probes/losses.ts";
import {
  isDaemonUp,
  lostChannels,
  type ProbeResults,
} from "../../../src/diagnostics/probes/probe-results.ts";
import type { ProbeFailure } from "../../../src/diagnostics/probes/records.ts";

const [a, b] = ["a", "b"] as [Id, Id]; // IDs are not validated here

test("combines two nodes' probe results to determine in which direction traffic is blocked", () => {
  const table: readonly (readonly [
    ProbeFailure["direction"] | undefined,
    ProbeFailure["direction"] | undefined,
    string,
  ])[] = [
    [undefined, undefined, ""],
    ["out", undefined, "a>b"],
    ["in", undefined, "b>a"],
    ["out", "in", "a>b"],
    ["unknown", "out", "b>a"],
    ["out", "out", "a>b b>a"],
    ["unknown", "unknown", "a-b"],
    [undefined, "unknown", "a-b"],
  ];
  for (const [fromA, fromB, expected] of table) {
    const report = (reporter: Id, peer: Id, direction: ProbeFailure["direction"] | undefined) => ({
      reporter,
      failures: direction === undefined ? [] : [{ peer, channel: "tunnel" as const, direction }],
    });
    const losses = lossesOf([report(a, b, fromA), report(b, a, fromB)]);
    assert.equal(
      losses.map(({ from, to, isDirected }) => `${from}${isDirected ? ">" : "-"}${to}`).join(" "),
      expected,
    );
  }
});

test("reports blocked tunnel and gossip traffic to the same peer separately", () => {
  const failures = [
    { peer: b, channel: "tunnel", direction: "out" },
    { peer: b, channel: "gossip UDP", direction: "unknown" },
  ] as const;
  assert.equal(lossesOf([{ reporter: a, failures }]).length, 2);
});

const healthy: ProbeResults = {
  ...{
    echo: 1,
    hasMissedEcho: false,
    encryptedEcho: undefined,
    gossipPing: "replied",
    tunnelTcp: "accepted",
  },
  ...{ gossipTcp: "accepted", manager: undefined, isAlive: true },
};
const noReplies = { echo: "silent", gossipPing: "silent" } as const;
const unreachable = { ...noReplies, tunnelTcp: "silent", gossipTcp: "silent" } as const;

for (const [name, changes, isUp, lost] of [
  ["a healthy peer", {}, true, []],
  ["a blocked tunnel", { echo: "silent", tunnelTcp: "silent" }, true, ["tunnel"]],
  ["wrong checksums", { tunnelTcp: "silent" }, true, ["tunnel TCP"]],
  ["no ESP", { encryptedEcho: "silent" }, true, ["ESP"]],
  ["no UDP for gossip", { gossipPing: "silent" }, true, ["gossip UDP"]],
  ["a firewall that rejects gossip", { gossipTcp: "refused" }, true, ["gossip TCP"]],
  ["a blocked manager port", { manager: "silent" }, true, ["manager"]],
  ["a blocked etcd port", { etcd: "silent" }, true, ["etcd"]],
  ["a manager without a quorum", { manager: "refused" }, true, []],
  [
    "only the manager's port is open",
    { ...unreachable, manager: "accepted", isAlive: false },
    true,
    ["tunnel", "gossip UDP", "gossip TCP"],
  ],
  ["reachable only from other nodes", unreachable, true, ["tunnel", "gossip UDP", "gossip TCP"]],
  ["declared dead by gossip", { gossipPing: "silent", isAlive: false }, true, ["gossip UDP"]],
  ["a powered-off host", { ...unreachable, isAlive: false }, false, []],
  ["a daemon that was just killed", { ...unreachable, gossipTcp: "refused" }, false, []],
  ["a daemon that has just stalled", noReplies, true, []],
  ["a hung manager", { ...noReplies, manager: "accepted", isAlive: false }, false, []],
] as const)
  test(`classifies probe results: ${name}`, () => {
    const results = { ...healthy, ...changes };
    assert.deepEqual([isDaemonUp(results), lostChannels(results)], [isUp, lost]);
  });
