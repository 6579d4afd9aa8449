import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpecInput } from "../../../src/api/index.ts";
import { nodeStatus, nodeTable } from "../../../src/cluster/index.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";
import { nodeAt, placementOf, problemsOf } from "../manager/stateful-world.ts";

async function startJob(fields: Partial<ServiceSpecInput> = {}) {
  const world = await worldOf(2);
  await world.put({ Mode: "replicated-job", ...fields });
  await world.run(2000);
  return world;
}

async function complete(world: ServiceWorld, tasks = world.running) {
  for (const { node = assert.fail(), id } of tasks)
    await world.services.report(node, { Tasks: [{ Task: id, State: "complete", Message: "" }] });
  await world.run(1000);
}

const statusOf = ({ services }: ServiceWorld) => services.status()[0] ?? assert.fail();

for (const Mode of ["replicated-job", "global-job"] as const)
  test(`a ${Mode} converges when it completes, and does not run again by itself`, async () => {
    const world = await startJob({ Mode });
    assert.deepEqual([statusOf(world).isSettled, statusOf(world).completed], [false, 0]);
    await complete(world);
    const node = nodeAt(world, 1);
    for (const disturb of [
      () => world.put({}),
      () => world.put({ Labels: { a: "b" } }),
      () => world.electLeader(),
      () => world.changeNode(node, { availability: "drain" }),
      () => world.changeNode(node, { availability: "active" }),
      () => world.silent.add(node.id),
      () => world.silent.clear(),
      () => world.store.transact((transaction) => nodeTable.delete(transaction, node.id)),
    ]) {
      await disturb();
      await world.run(8000);
      assert.deepEqual([placementOf(world), statusOf(world).isSettled, problemsOf(world)], ["", true, ""]);
    }
    assert.equal(statusOf(world).version, 2);
  });

for (const [Restart, attempts] of [
  [{}, 3],
  [{ Condition: "none" }, 1],
  [{ MaxAttempts: 6 }, 7],
] as const)
  test(`a job with restart policy ${JSON.stringify(Restart)} fails after ${attempts} attempts`, async () => {
    const world = await startJob({ Restart: { ...Restart, Delay: 0 } });
    for (let attempt = 0; attempt < attempts; attempt++) {
      assert.equal(problemsOf(world), "");
      await world.fail(world.running[0] ?? assert.fail());
      assert.equal(problemsOf(world) !== "", attempt === attempts - 1);
      await world.run(10_000);
    }
    assert.equal(placementOf(world), "");
    assert.equal(problemsOf(world), `task ${statusOf(world).failedTask} failed: killed`);
  });

test("deploying a job again retries only its failed slots", async () => {
  const world = await startJob({ Replicas: 2, Restart: { Condition: "none" } });
  await world.fail(world.running.find(({ slot }) => slot === 2) ?? assert.fail());
  await complete(world);
  await world.put({});
  assert.deepEqual([statusOf(world).version, statusOf(world).isSettled, problemsOf(world)], [2, false, ""]);
  await world.run(2000);
  assert.equal(placementOf(world), "web.2@1");
});

test("a changed job starts after the previous run has stopped, without a rolling update", async () => {
  const world = await startJob({ Update: { Order: "start-first" } });
  world.statuses.set(nodeAt(world, 1).id, { ...nodeStatus("removed"), state: "disconnected" });
  await world.put({ ForceUpdate: 1 });
  await world.run(5000);
  assert.equal(placementOf(world), "web.1@1");
  world.statuses.clear();
  await world.run(5000);
  assert.deepEqual([placementOf(world), statusOf(world).update], ["web.1@2", undefined]);
});

test("a running job finishes on a drained node", async () => {
  const world = await startJob();
  await world.changeNode(nodeAt(world, 1), { availability: "drain" });
  await world.run(5000);
  assert.equal(placementOf(world), "web.1@1");
});

test("losing a job's node counts as a failed attempt", async () => {
  for (const [Condition, placement] of [
    ["any", "web.1@2"],
    ["none", ""],
  ] as const) {
    const world = await startJob({ Restart: { Condition } });
    world.silent.add(nodeAt(world, 1).id);
    await world.run(10_000);
    assert.deepEqual([placementOf(world), problemsOf(world) !== ""], [placement, Condition === "none"]);
  }
});

test("a job's tasks take turns if they don't all fit", async () => {
  const world = await startJob({ Replicas: 3, MaxReplicasPerNode: 1 });
  assert.deepEqual([world.running.length, problemsOf(world)], [2, ""]);
  await complete(world);
  await complete(world);
  assert.equal(statusOf(world).completed, 3);
});

test("a service can become a job, which has no health check, and a service again", async () => {
  const world = await startJob({ Mode: "replicated", Health: { Args: ["check"] } });
  await world.put({ Mode: "replicated-job" });
  await world.run(3000);
  assert.deepEqual(world.running[0]?.health?.Args, []);
  await complete(world);
  await world.put({ Mode: "replicated" });
  await world.run(10_000);
  assert.deepEqual([world.running[0]?.health?.Args, statusOf(world).isSettled], [["check"], true]);
});

test("restarting a completed job runs it again", async () => {
  const world = await startJob();
  await complete(world);
  await world.services.restart("web");
  assert.equal(statusOf(world).isSettled, false);
  await world.run(2000);
  assert.equal(placementOf(world), "web.1@1");
});
