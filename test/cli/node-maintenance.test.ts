import assert from "node:assert/strict";
import { test } from "node:test";
import type { MoveProgress, ReplicaMove } from "../../src/api/index.ts";
import { sampleNode } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const moving: ReplicaMove = { Replica: "web.1", State: "moving", Message: "starting the new task" };
const moved: ReplicaMove = { Replica: "web.1", State: "moved", Message: "to west" };
const stopped: ReplicaMove = { Replica: "proxy", State: "stopped", Message: "global service" };
const failed: ReplicaMove = { Replica: "db.1", State: "failed", Message: "is down: volume data is on east" };

function run(command: string, ...updates: MoveProgress[]) {
  async function* stream() {
    yield* updates;
  }
  return weft(command.split(" "), { service: { drainProgress: stream, rebalance: stream } });
}

test("node drain shows progress until the replicas have moved", async () => {
  const { status, stdout, stderr, calls } = await run(
    "node drain east",
    { Replicas: [stopped, moving], Done: false },
    { Replicas: [stopped, moved], Done: true },
  );
  assert.deepEqual(
    [status, stdout, calls[0]],
    [0, "east\n", ["updateNode", "east", { Availability: "drain" }]],
  );
  assert.deepEqual(stderr.trimEnd().split("\n"), [
    "proxy stopped (global service)",
    "web.1 moving (starting the new task)",
    "replicas moved: 0, in progress: 1",
    "web.1 moved (to west)",
    "replicas moved: 1",
  ]);
});

for (const command of ["node drain -q east", "node activate --rebalance -q east"]) {
  test(`${command} explains what could not move, and exits with code 1`, async () => {
    const { status, stderr } = await run(command, { Replicas: [failed, moved], Done: true });
    assert.equal(status, 1);
    assert.match(
      stderr,
      /^weft: warning: db\.1 is down: volume data is on east\n.*but db\.1 could not move.*\n$/,
    );
  });

  test(`${command} fails if the stream ends early`, async () => {
    const { status, stderr } = await run(command, { Replicas: [moving], Done: false });
    assert.equal(status, 1);
    assert.match(stderr, /stopped waiting/);
  });
}

for (const [command, Availability] of [
  ["node drain -d east", "drain"],
  ["node activate east", "active"],
] as const)
  test(`${command} only sets the availability`, async () => {
    const { status, stderr, calls } = await run(command);
    assert.deepEqual([status, stderr, calls[0]], [0, "", ["updateNode", "east", { Availability }]]);
  });

test("node activate warns if the node is not ready, and refuses to rebalance without it", async () => {
  const service = { node: async () => ({ ...sampleNode, Status: "down" as const }) };
  const plain = await weft(["node", "activate", "east"], { service });
  assert.deepEqual(
    [plain.status, plain.stderr],
    [0, "weft: warning: node east is active, but gets no tasks while it is down\n"],
  );
  const { status, calls } = await weft(["node", "activate", "--rebalance", "east"], { service });
  assert.deepEqual([status, calls.map(([name]) => name)], [1, ["updateNode", "node"]]);
});
