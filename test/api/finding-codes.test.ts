import assert from "node:assert/strict";
import { test } from "node:test";
import { listenAdvice, nodeFinding, serviceFindings } from "../../src/api/index.ts";

for (const [Code, level, isListener] of [
  ["no-udp-listener", "warning", true],
  ["no-tcp-listener", "problem", true],
  ["port-unavailable", "problem", false],
  ["no-matching-address", "problem", false],
] as const)
  test(`reports ${Code} as a ${level} regardless of its message`, () => {
    for (const Message of ["", "it listens elsewhere (UDP)"]) {
      const [finding] = serviceFindings({
        Spec: { Name: "web" },
        Problems: [],
        ClosedPorts: [{ Code, Message }],
      });
      assert.deepEqual(
        [finding?.Code, finding?.Subject, finding?.Level, finding?.Advice === listenAdvice],
        ["service", "web", level, isListener],
      );
    }
  });

test("uses different codes for a node warning and a node outage", () => {
  assert.equal(nodeFinding("node3", "ready", "").Code, "cluster-node-warning");
  assert.equal(nodeFinding("node3", "down", "").Code, "cluster-node-state");
});
