import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "../../../../src/cli/ui/watch/problems.ts";
import { sampleProblem } from "../../../api/fake-service.ts";

const pair = { Args: { nodes: ["west", "north"] } };

for (const [reason, subject, fields, about] of [
  ["service/crash-loop", "db", {}, "service:db"],
  ["container/unhealthy", "web", { Nodes: ["west"] }, "container:web@west"],
  ["disk/low-space", "/", { Nodes: ["east", "west"] }, "node:east,node:west"],
  ["cluster-node-state/not-ready", "west", {}, "node:west"],
  ["node-unchecked/no-response", "", { Nodes: ["west"], Args: { node: "west" } }, "node:west"],
  ["cluster-probes/blocked", "tunnel", pair, "node:north,node:west"],
  ["cluster-probes/blocked", "tunnel", { ...pair, Nodes: ["liar"] }, "node:liar"],
  ["cluster-node-warning/reported", "east", { Nodes: ["liar"] }, "node:liar"],
])
  test(`attaches ${reason} to ${about}`, () => {
    const [problem] = problemsOf([sampleProblem(reason, subject, fields)], "east");
    assert.deepEqual([problem.about.join(), problem.isLoss === true], [about, fields === pair]);
  });

test("lists quorum loss first only if the connected daemon reports it, and omits notes", () => {
  const firstWith = (Nodes) =>
    problemsOf(
      [
        sampleProblem("deploy/running", "app", { Level: "note" }),
        sampleProblem("container/crash-loop"),
        sampleProblem("cluster-quorum/lost", "", { Nodes }),
      ],
      "east",
    )[0].Code;
  assert.deepEqual([firstWith(["east"]), firstWith(["west"])], ["cluster-quorum", "container"]);
});
