import assert from "node:assert/strict";
import { test } from "node:test";
import { worldOf } from "../manager/service-world.ts";

const full = { state: "unready", code: "unready", reason: "disk is full", isDiskFull: true } as const;
const mounting = (Type, Source) => ({
  Container: { Command: { Args: ["serve"], Mounts: [{ Type, Source, Target: "/data" }] } },
});

/** Starts a service, and then fills the disk of its first task's node. */
async function withFullDisk(nodes, spec) {
  const world = await worldOf(nodes);
  await world.put(spec);
  await world.run(10_000);
  const old = world.running.map(({ id }) => id);
  const { node } = world.running[0];
  world.statuses.set(node, full);
  await world.run(1000);
  return {
    world,
    node,
    oldStates: () => old.map((id) => world.services.tasks().find((task) => task.id === id).status.state),
    problems: () =>
      world.services
        .status()[0]
        .problems.map(({ message }) => message)
        .join(),
  };
}

test("an update leaves a task on a full disk running, and doesn't advise giving up its data", async () => {
  const { world, oldStates, problems } = await withFullDisk(2, mounting("volume", "data"));
  await world.put({ ForceUpdate: 1 });
  await world.run(60_000);
  assert.deepEqual(oldStates(), ["running"]);
  assert.match(problems(), /\(disk is full\)\. Free up space there, as weft status advises$/);
});

test("a plain restart leaves a task on a full disk running", async () => {
  const { world, oldStates, problems } = await withFullDisk(1, mounting("volume", "data"));
  await world.services.restart("web");
  await world.run(70_000);
  assert.deepEqual(oldStates(), ["running"]);
  assert.match(problems(), /disk is full/);
});

for (const [kind, spec] of [
  ["replicas", { Replicas: 3 }],
  ["a global service", { Mode: "global" }],
  ["a task with a volume", mounting("volume", "data")],
])
  test(`--free-disk frees a full disk before it replaces ${kind}`, async () => {
    const { world, node, oldStates, problems } = await withFullDisk(1, spec);
    await world.put({ ForceUpdate: 1 }); // an update that is stuck makes no difference
    await world.run(1000);
    await world.services.restart("web", undefined, { freeDisk: true });
    await world.run(10_000);
    assert.deepEqual([new Set(oldStates()), problems()], [new Set(["shutdown"]), ""]);
    world.statuses.delete(node);
    await world.run(60_000);
    assert.equal(world.running.length, oldStates().length);
  });

test("a restart that frees nothing reports the full disk", async () => {
  const { world, problems } = await withFullDisk(1, {});
  await world.services.restart("web", undefined, { freeDisk: true });
  await world.run(70_000);
  assert.match(problems(), /disk is full/);
});

test("a restart starts the new task first if another node can run it", async () => {
  const { world, oldStates } = await withFullDisk(2, { Update: { Order: "start-first" } });
  world.onStep = () => assert.notEqual(world.running.length, 0);
  await world.services.restart("web", undefined, { freeDisk: true });
  await world.run(20_000);
  assert.deepEqual(oldStates(), ["shutdown"]);
});

test("a writer to shared storage can leave a full disk", async () => {
  const { world, oldStates } = await withFullDisk(2, mounting("bind", "/nfs/data"));
  await world.services.restart("web", undefined, { freeDisk: true });
  await world.run(20_000);
  assert.deepEqual([oldStates(), world.running.length], [["shutdown"], 1]);
});

test("scaling a writer to 0 waits for a node with a full disk to stop it", async () => {
  const { world, oldStates, problems } = await withFullDisk(1, mounting("volume", "data"));
  await world.put({ Replicas: 0 });
  assert.equal(problems(), "");
  await world.run(1000);
  assert.deepEqual(oldStates(), ["shutdown"]);
});
