import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "./service-world.ts";

test("a node that has rejected a task comes last for its service, but only for ten minutes", async () => {
  for (const [laterMs, expected] of [
    [590_000, "host2"],
    [610_000, "host1"],
  ] as const) {
    const world = await worldOf(2);
    world.faultState = "rejected";
    world.fault = ({ node }) => (node === world.nodes[0]?.id ? "no such program" : undefined);
    await world.put({ Restart: { Delay: 0 } });
    await world.run(3000);
    world.fault = () => undefined;
    world.now += laterMs;
    await world.put({ Replicas: 2 });
    await world.run(1000);
    const second = world.running.find(({ slot }) => slot === 2);
    assert.equal(world.nodes.find(({ id }) => id === second?.node)?.hostname, expected);
  }
});
