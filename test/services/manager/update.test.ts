import assert from "node:assert/strict";
import { test } from "node:test";
import { type ServiceWorld, worldOf } from "./service-world.ts";

const changed = { Sandbox: { Command: { Args: ["nginx"] } } };
const updated = ({ running }: ServiceWorld) =>
  running.filter(({ sandbox }) => sandbox.Command.Args[0] === "nginx").length;

test("an update waits for its delay between two tasks, but not after the last", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Update: { Monitor: 2, Delay: 20 } });
  await world.run(2000);
  await world.put(changed);
  await world.run(21_000);
  assert.equal(updated(world), 1);
  await world.run(7000);
  assert.deepEqual([updated(world), world.services.all()[0]?.update?.state], [2, "completed"]);
});

test("a task that does not run is replaced first, and counts against the update's parallelism", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 3, Restart: { Condition: "none" }, Update: { Parallelism: 1, Monitor: 10 } });
  await world.run(2000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.put(changed);
  await world.run(5000);
  assert.deepEqual([updated(world), world.running.length], [1, 3]);
});

test("the same request again continues a paused update", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Restart: { Delay: 0 } });
  await world.run(2000);
  world.fault = () => "no such program";
  await world.put(changed);
  await world.run(5000);
  assert.equal(world.services.all()[0]?.update?.state, "paused");
  world.fault = () => undefined;
  await world.put(changed);
  await world.run(60_000);
  assert.deepEqual([updated(world), world.services.all()[0]?.update?.state], [2, "completed"]);
});
