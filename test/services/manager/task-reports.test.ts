import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "./service-world.ts";

for (const [when, state, expected] of [
  ["while it is still assigned", "ready", "paused"],
  ["after it was moved to another node", "away", "completed"],
] as const)
  test(`an update ends up ${expected} if a node rejects a task ${when}`, async () => {
    const world = await worldOf(1);
    await world.put({ Replicas: 2, Update: { Order: "start-first" } });
    await world.run(2000);
    const node = await world.addNode();
    const status = { state: "ready", code: "ready", reason: "" } as const;
    world.statuses.set(node.id, status); // the test reports for this node
    await world.put({ Container: { Command: { Args: ["httpd", "-v"] } } });
    await world.run(1000);
    const task = world.services.tasks().find((one) => one.node === node.id) ?? assert.fail();

    world.statuses.set(node.id, { ...status, state });
    await world.run(1000);
    await world.services.report(node.id, {
      Tasks: [{ Task: task.id, State: "rejected", Message: "denied" }],
    });
    await world.run(60_000);
    assert.equal(world.services.all()[0]?.update?.state, expected);
  });
