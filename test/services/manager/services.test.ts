import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "./service-world.ts";

test("rejects an update based on a stale service version", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 1 });
  const { spec, version } = world.services.find("web");
  await world.put({ Replicas: 2 });
  await assert.rejects(world.services.update("web", { ...spec, Replicas: 3 }, version), {
    code: "SERVICE_CHANGED",
  });
  assert.equal(world.services.find("web").spec.Replicas, 2);
});

test("ignores task status reports that arrive out of order", async () => {
  const world = await worldOf(1);
  await world.put({});
  await world.run(1000);
  const { id, node = assert.fail() } = world.running[0] ?? assert.fail();
  for (const [State, expected] of [
    ["assigned", "running"],
    ["complete", "complete"],
    ["running", "complete"],
    ["failed", "complete"],
  ] as const) {
    await world.services.report(node, { Tasks: [{ Task: id, State, Message: "" }] });
    assert.equal(world.services.tasks()[0]?.status.state, expected, `after ${State}`);
  }
});
