import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "./service-world.ts";

test("a service shows a node's closed port, but not while that node is down", async () => {
  const world = await worldOf(2);
  await world.put({ Ports: [{ Published: 80, Target: 80 }] });
  const status = () => world.services.status(world.services.all())[0] ?? assert.fail();
  const { id } = world.nodes[1] ?? assert.fail();
  const ClosedPorts = [
    { Service: status().virtuals[0]?.id ?? assert.fail(), Message: "taken" },
    { Service: id, Message: "another's" },
  ];
  await world.services.report(id, { Tasks: [], ClosedPorts });
  assert.deepEqual(status().closedPorts, ["a port is not fully open on node host2: taken"]);
  world.silent.add(id);
  await world.run(500);
  assert.deepEqual(status().closedPorts, []);
});
