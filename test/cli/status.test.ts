import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeMoveProgress } from "../../src/api/index.ts";
import { WeftError } from "../../src/core/index.ts";
import { sampleEvent, sampleNode, sampleProblem, sampleSummary, toAsync } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const finding = (Level, Check, Advice = "", Code = "disk", fields = {}) =>
  sampleProblem(`${Code}/test`, "", { Level, Check, Advice, ...fields });
const statusWith = (problems, ...args) =>
  weft(["status", ...args], { service: { problems: async () => problems } });

test("status lists each problem with its node, and the same advice once", async () => {
  const { status, stdout } = await statusWith([
    finding("problem", "cluster: probes", "open it", "cluster-probes"),
    finding("problem", "firewall", "open it"),
    finding("warning", "disk", "free it", "disk", { Since: "2000-01-01T00:00:00.000Z" }),
  ]);
  assert.equal(status, 1);
  assert.deepEqual(
    stdout
      .split("\n\n")[0]
      .replace(/\d+ years/, "N years")
      .split("\n"),
    [
      "PROBLEM  cluster: probes: found",
      "PROBLEM  east: firewall: found",
      "         open it",
      "WARNING  east: disk: found (for N years)",
      "         free it",
    ],
  );
});

test("status runs no checks, and its JSON names each problem's node", async () => {
  const { stdout, calls } = await statusWith([finding("problem", "firewall")], "--format", "json");
  assert.equal(JSON.parse(stdout).Problems[0].Node, "east");
  assert.deepEqual(
    calls.filter(([name]) => /doctor|drift|ping/i.test(name)),
    [],
  );
});

test("service ps shows the problems that affect its services", async () => {
  const problems = async () => [
    finding("problem", "container proxy.1", "trace it", "container", { Services: ["proxy", "web"] }),
    finding("problem", "service db", "", "service", { Services: ["db"] }),
  ];
  const { status, stderr } = await weft(["service", "ps", "web"], { service: { problems } });
  assert.deepEqual([status, stderr], [0, "PROBLEM  container proxy.1: found\n         trace it\n"]);
});

test("status exits 0 if there are only warnings", async () => {
  const { status, stdout } = await statusWith(
    Array.from({ length: 15 }, (_, number) => finding("warning", `w${number}`, "fix it")),
  );
  assert.equal(status, 0);
  assert.match(stdout, /east: w11: found\n +fix it\nand 3 more \(see weft status --format json\)\n/);
});

for (const [code, Scope] of [
  ["NOT_IN_CLUSTER", "host"],
  ["NOT_A_MANAGER", "node"],
  ["NO_QUORUM", "node"],
  ["NODE_CLONED", "node"],
] as const)
  test(`status falls back to the local ${Scope} on ${code}`, async () => {
    const service = {
      nodes: () => Promise.reject(new WeftError(code, "no")),
      problems: async () => [finding("problem", "vxlan")],
    };
    const { status, stdout } = await weft(["status"], { service });
    assert.match(
      stdout,
      /^PROBLEM {2}vxlan: found\n\nMEMORY +DISK\n25% of 4GB +60% of 100GB\n\nENGINE +VERSION\ndocker +28/,
    );
    assert.deepEqual([status, stdout.includes("Showing this node only")], [1, Scope === "node"]);
  });

test("status names the worker when only one worker reports a cluster problem", async () => {
  const nodes = async () => [sampleNode, { ...sampleNode, Hostname: "west", Role: "worker" } as const];
  const report = (Check, ...Nodes) => finding("problem", Check, "", "cluster-job", { Nodes });
  const problems = async () => [
    report("cluster: a", "east", "west"),
    report("cluster: b", "west"),
    report("service c", "west.1f1f1f1f1f1f"),
  ];
  const { stdout } = await weft(["status"], { service: { nodes, problems } });
  assert.deepEqual(stdout.match(/(?<=^PROBLEM +)\S.*/gm), [
    "cluster: a: found",
    "west: cluster: b: found",
    "west.1f1f1f1f1f1f: service c: found",
  ]);
});

test("text from a remote node cannot break the layout of CLI output", async () => {
  const Items = [{ ...sampleSummary, Id: "a\nb", Status: "x".repeat(5000) }, sampleSummary];
  const event = { ...sampleEvent(1), Action: "a\nb" };
  const service = {
    clusterContainers: async () => [{ Node: "west", Items }],
    events: () => toAsync([event]),
  };
  const linesOf = async (...argv: string[]) => (await weft(argv, { service })).stdout.trimEnd().split("\n");
  assert.equal((await linesOf("ps", "--all-nodes", "-q")).length, 2);
  assert.deepEqual(await linesOf("events", "--format", "{{.Action}}"), ["a\\x0ab"]);
  assert.deepEqual(
    (await linesOf("ps", "--all-nodes")).map(({ length }) => length > 5000),
    [false, true, false],
  );
});

test("status shows a volume move, and its services once they are down", async () => {
  const pulling: VolumeMoveProgress = {
    State: "moving",
    Message: "pulling",
    Volumes: ["data"],
    Services: ["db"],
    From: "east",
    To: "west",
  };
  const copying = { ...pulling, Message: "copying data", Copy: { Bytes: 120e6, TotalBytes: 300e6 } };
  const statusDuring = async (move: VolumeMoveProgress, ...args: readonly string[]) =>
    (await weft(["status", ...args], { service: { volumeMoves: () => [move] } })).stdout;
  assert.match(await statusDuring(pulling), /west: pulling\n {2}To cancel/);
  assert.deepEqual((await statusDuring(copying)).split("\n\n")[1]?.split("\n"), [
    "Moving data from east to west: copying data (120MB of 300MB copied)",
    "  Down until the move ends: db",
    "  To cancel, run weft volume move --cancel",
  ]);
  assert.deepEqual(JSON.parse(await statusDuring(copying, "--format", "json")).Moves, [copying]);
});
