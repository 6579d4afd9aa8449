import assert from "node:assert/strict";
import { test } from "node:test";
import { findingOf } from "../../../src/api/index.ts";
import { clusterFindings } from "../../../src/diagnostics/doctor/cluster-findings.ts";
import { problemList, StartTimes } from "../../../src/diagnostics/problems/problem-list.ts";

const finding = (reason, subject = "", args = {}, level = "problem") =>
  findingOf(reason, subject, args, [level, "found"]);
const on = (Node, ...Items) => ({ Node, Items });
const rowsOf = (own, ...others) =>
  problemList(own, others).map(({ Reason, Subject, Nodes }) => `${Reason} ${Subject} ${Nodes}`);
const state = (node, args) => finding("cluster-node-state/not-ready", node, args);

test("merges what several nodes report, puts problems first, and omits notes", () => {
  const [warning, note] = [
    finding("disk/filling", "/", {}, "warning"),
    finding("cgroups/old", "", {}, "note"),
  ];
  const since = (Since) => ({ ...warning, Since });
  const lists = [
    on("east", since("2027-01-02"), note),
    on("west", since("2027-01-01"), finding("drift/detected")),
  ];
  assert.deepEqual(rowsOf(...lists), ["drift/detected  west", "disk/filling / east,west"]);
  assert.equal(problemList(lists[0], [lists[1]])[1].Since, "2027-01-01");
});

test("reports a node that is down only once", () => {
  const unreachable = (...nodes) => finding("cluster-reachability/unreachable", nodes.join("+"), { nodes });
  const own = on("east", state("west", { state: "down" }), unreachable("west"), unreachable("west", "north"));
  assert.deepEqual(
    rowsOf(own, ...["west", "north"].map((node) => ({ ...on(node), Failure: "no response" }))),
    [
      "cluster-node-state/not-ready west east",
      "cluster-reachability/unreachable west+north east",
      "node-unchecked/no-response  north",
    ],
  );
});

test("planned maintenance is only a warning", () => {
  const health = { silent: [], paths: [], toUpgrade: [], needingSetup: [], wireguard: [], hiddenSubnets: [] };
  const quorum = { voters: 1, needed: 1, silent: [], joining: [] };
  const levelsOf = (status) => {
    const unready = [{ hostname: "west", ...status }];
    const own = on("east", ...clusterFindings({ ...health, quorum, unready, etcd: { members: [] } }));
    return problemList(own, [{ ...on("west"), Failure: "no response" }]).map(({ Level }) => Level);
  };
  assert.deepEqual(levelsOf({ state: "away", code: "daemon-stopped" }), ["warning"]);
  assert.deepEqual(levelsOf({ state: "down", code: "shutdown", isDrained: true }), ["warning"]);
  assert.deepEqual(levelsOf({ state: "down", code: "shutdown" }), ["problem"]);
  assert.deepEqual(levelsOf({ state: "down", code: "host-unreachable", isDrained: true }), ["problem"]);
});

test("reports a full disk only once", () => {
  const jobs = ["DISK_FULL", "KERNEL"].map((code) => finding("job/failing", code, { code }));
  assert.deepEqual(
    rowsOf(
      on("east", state("west", { state: "unready" })),
      on("west", finding("disk/low-space", "/"), ...jobs),
    ),
    ["disk/low-space / west", "job/failing KERNEL west"],
  );
});

test("another node cannot report on services or nodes, or hide a problem that way", () => {
  const forged = on("liar", finding("service/crash-loop", "web"), state("west", { state: "down" }));
  assert.deepEqual(rowsOf(on("east"), forged, { ...on("west"), Failure: "no response" }), [
    "node-unchecked/no-response  west",
  ]);
});

test("a failing connection is about the services at both ends", () => {
  const failing = finding("container/connections-failing", "proxy.1.a", {
    service: "proxy",
    services: ["web"],
  });
  const list = problemList(
    on("east", failing, finding("service/crash-loop", "db"), finding("disk/low-space")),
    [],
  );
  assert.deepEqual(
    list.map(({ Services }) => Services),
    [["proxy", "web"], ["db"], []],
  );
});

test("keeps a finding's start until it goes away, even if its task is replaced", () => {
  const times = new StartTimes();
  const failing = (id) =>
    finding("container/connections-failing", `web.1.${id.repeat(12)}`, { service: "web" });
  const startAt = (now, ...findings) => times.stamp(findings, now)[0]?.Since;
  assert.deepEqual(
    [startAt("1", failing("a")), startAt("2", failing("b")), startAt("3"), startAt("4", failing("c"))],
    ["1", "1", undefined, "4"],
  );
  assert.equal(startAt("5", { ...finding("deploy/failed"), Since: "0" }), "0");
});
