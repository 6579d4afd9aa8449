import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "./service-world.ts";

test("service status lists published ports that a live node failed to bind", async () => {
  const world = await worldOf(2);
  await world.put({ Ports: [{ Published: 80, Target: 80 }] });
  const status = () => world.services.status(world.services.all())[0] ?? assert.fail();
  const { id } = world.nodes[1] ?? assert.fail();
  const ClosedPorts = [
    { Service: status().virtuals[0]?.id ?? assert.fail(), Message: "taken" },
    { Service: id, Message: "another's" },
  ];
  await world.services.report(id, { Tasks: [], ClosedPorts });
  assert.deepEqual(status().closedPorts, [
    { Code: "port-unavailable", Message: "a published port is not fully available on node host2: taken" },
  ]);
  world.silent.add(id);
  await world.run(500);
  assert.deepEqual(status().closedPorts, []);
});

for (const [failedSlot, Replicas, isSettled, problems] of [
  [1, 1, false, 1],
  [2, 1, true, 0],
  [1, 0, false, 0],
] as const)
  test(`status reflects scaling to ${Replicas} replicas immediately after replica ${failedSlot} fails`, async () => {
    const world = await worldOf(1);
    await world.put({ Replicas: 2 });
    await world.run(2000);
    await world.fail(world.running.find(({ slot }) => slot === failedSlot) ?? assert.fail());
    await world.put({ Replicas });
    const status = world.services.status(world.services.all())[0] ?? assert.fail();
    assert.deepEqual([status.isSettled, status.problems.length], [isSettled, problems]);
  });

test("suggests a job when a service keeps exiting with code 0", async () => {
  const world = await worldOf(1);
  await world.put({});
  for (const warningCount of [0, 1]) {
    await world.run(7000);
    const { node = assert.fail(), id } = world.running[0] ?? assert.fail();
    await world.services.report(node, { Tasks: [{ Task: id, State: "complete", Message: "exited" }] });
    await world.decide();
    const { problems, warnings } = world.services.status()[0] ?? assert.fail();
    assert.match(problems.map(({ message }) => message).join(), /exited\. .* use mode replicated-job/);
    assert.equal(warnings.length, warningCount);
  }
});
