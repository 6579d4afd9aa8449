import assert from "node:assert/strict";
import { test } from "node:test";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";

const changed = { Container: { Command: { Args: ["nginx"] } } };
const updated = ({ running }: ServiceWorld) =>
  running.filter(({ container }) => container.Command.Args[0] === "nginx").length;

test("applies the update delay between tasks but not after the last one", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Update: { Monitor: 2, Delay: 20 } });
  await world.run(2000);
  await world.put(changed);
  await world.run(21_000);
  assert.equal(updated(world), 1);
  await world.run(7000);
  assert.deepEqual([updated(world), world.services.all()[0]?.update?.state], [2, "completed"]);
});

test("a rolling update replaces stopped replicas before running ones", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 3, Restart: { Condition: "none" }, Update: { Parallelism: 1, Monitor: 10 } });
  await world.run(2000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.put(changed);
  await world.run(5000);
  assert.deepEqual([updated(world), world.running.length], [1, 3]);
});

test("resubmitting the same spec resumes a paused update", async () => {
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

const problemsOf = ({ services }: ServiceWorld) =>
  services.status(services.all())[0]?.problems.map(({ message }) => message) ?? [];

for (const [remedy, more] of Object.entries({
  "stop-first": {},
  "stop-first and --force": { ForceUpdate: 1 },
}))
  for (const Replicas of [1, 2])
    test(`${remedy} unblocks an update of ${Replicas} tasks that is stuck on a host port conflict`, async () => {
      const world = await worldOf(Replicas);
      const Ports = [{ Published: 8088, Target: 80, Mode: "host" }] as const;
      await world.put({ Replicas, Ports: [...Ports], Update: { Order: "start-first" } });
      await world.run(2000);
      await world.put(changed);
      await world.run(5000);
      assert.match(problemsOf(world).join(), /host ports available\. .*\. Use --update-order stop-first$/);

      await world.put({ Update: { Order: "stop-first" }, ...more });
      world.onStep = () => assert.deepEqual(problemsOf(world), []); // would fail a waiting CLI
      world.onStep();
      await world.run(20_000);
      assert.deepEqual([updated(world), world.services.all()[0]?.update?.state], [Replicas, "completed"]);
    });

test("changing the update options resumes a paused update, but scaling does not", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Restart: { Delay: 0 }, Update: { Order: "start-first" } });
  await world.run(2000);
  world.fault = () => "the old task has the lock";
  await world.put(changed);
  await world.run(2000);
  world.fault = () => undefined;
  await world.put({ Replicas: 3 });
  assert.equal(world.services.all()[0]?.update?.state, "paused");
  await world.put({ Update: { Order: "stop-first" } });
  await world.run(30_000);
  assert.deepEqual([updated(world), world.services.all()[0]?.update?.state], [3, "completed"]);
});

/** Terminal task states, each with a sample status message. */
const endStates = { failed: "killed", rejected: "no such program", shutdown: "" } as const;

for (const [State, Message] of Object.entries(endStates) as [keyof typeof endStates, string][]) {
  const endAndUpdate = async (fault: string | undefined) => {
    const world = await worldOf(1);
    await world.put({ Restart: { Delay: 60 } });
    await world.run(2000);
    const { node = assert.fail(), id } = world.running[0] ?? assert.fail();
    await world.services.report(node, { Tasks: [{ Task: id, State, Message }] });
    await world.put(changed);
    world.fault = () => fault;
    return world;
  };

  test(`an update skips the restart delay if the old task has just ended (${State})`, async () => {
    const world = await endAndUpdate(undefined);
    await world.run(500);
    assert.deepEqual([world.services.all()[0]?.update?.state, problemsOf(world)], ["updating", []]);
    assert.equal(updated(world), 1);
  });

  test(`a paused update reports the new task's error, not the old task's (${State})`, async () => {
    const world = await endAndUpdate("cannot pull image");
    await world.run(2000);
    const { state, message } = world.services.all()[0]?.update ?? assert.fail();
    assert.equal(state, "paused");
    assert.match(message, /cannot pull image/);
  });
}

const updateOf = ({ services }: ServiceWorld) => services.all()[0]?.update ?? assert.fail();

/** Reports every running task of the new version as exited. */
async function exitNewTasks(world: ServiceWorld, State: "failed" | "complete"): Promise<void> {
  for (const { node = assert.fail(), id, container } of world.running)
    if (container.Command.Args[0] === "nginx")
      await world.services.report(node, { Tasks: [{ Task: id, State, Message: "it has exited" }] });
}

/** Cases where a replica fails mid-update: [restart policy, ms to wait before resuming the update]. */
const failedSlots = {
  "is waiting to restart": [{ Delay: 60 }, 1000],
  "runs again": [{ Delay: 1 }, 2000],
  "is not restarted": [{ Condition: "none" }, 1000],
} as const;

for (const [what, [Restart, ms]] of Object.entries(failedSlots))
  test(`a resumed update retries the failed replica first (replica ${what})`, async () => {
    const world = await worldOf(1);
    await world.put({ Replicas: 2, Restart });
    await world.run(2000);
    await world.put(changed);
    await world.run(2000);
    await exitNewTasks(world, "failed");
    await world.run(ms);
    assert.equal(updateOf(world).state, "paused");

    await world.put(changed);
    await world.run(2000);
    assert.deepEqual([updateOf(world).state, updated(world), world.running.length], ["updating", 1, 2]);
    for (let crashes = 0; crashes < 2; crashes++) {
      await exitNewTasks(world, "failed");
      await world.run(3000);
    }
    assert.deepEqual([updateOf(world).state, world.running.length - updated(world)], ["paused", 1]);
  });

for (const [Condition, FailureAction, state] of [
  ["any", "pause", "paused"],
  ["any", "rollback", "rolled-back"],
  ["any", "continue", "completed"],
  ["on-failure", "pause", "completed"],
  ["none", "pause", "completed"],
] as const)
  test(`an update is ${state} if its task exits with code 0 (restart ${Condition}, failure action ${FailureAction})`, async () => {
    const world = await worldOf(1);
    await world.put({ Restart: { Condition }, Update: { FailureAction } });
    await world.run(2000);
    await world.put(changed);
    await world.run(2000);
    await exitNewTasks(world, "complete");
    await world.run(state === "rolled-back" ? 10_000 : 1000);
    assert.equal(updateOf(world).state, state);
  });

test("a rollback does not complete until a crashed task has restarted", async () => {
  const world = await worldOf(1);
  await world.put({ Update: { Order: "start-first" } });
  await world.run(2000);
  world.fault = ({ container }) => (container.Command.Args[0] === "nginx" ? "no such program" : undefined);
  await world.put(changed);
  await world.run(2000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.services.rollBack("web");
  world.onStep = () => assert.deepEqual(problemsOf(world), []);
  await world.run(2000);
  assert.equal(updateOf(world).state, "rolling-back");
  await world.run(15_000);
  assert.deepEqual([updateOf(world).state, world.running.length], ["rolled-back", 1]);
});

test("a new leader restarts the period in which updated tasks are monitored for failure", async () => {
  const world = await worldOf(1);
  await world.put({});
  await world.run(2000);
  await world.put(changed);
  await world.run(2000);
  world.now += 60_000;
  world.electLeader();
  await world.run(4000);
  assert.equal(updateOf(world).state, "updating");
  await world.run(2000);
  assert.equal(updateOf(world).state, "completed");
});

test("a failed update stays attributed to the service version that caused the failure", async () => {
  const world = await worldOf(1);
  await world.put({ Update: { FailureAction: "rollback" } });
  await world.run(2000);
  world.fault = ({ container }) => (container.Command.Args[0] === "nginx" ? "no such program" : undefined);
  await world.put(changed);
  await world.run(10_000);
  const before = world.services.find("web");
  assert.equal(before.update?.state, "rolled-back");

  await world.put({});
  assert.deepEqual([world.services.find("web").version, updateOf(world).failure?.version], [3, 2]);
});

const image = (Image: string) => ({ Container: { Command: { Image } } });
const idsOf = ({ running }: ServiceWorld) => running.map(({ id }) => id).sort();

for (const Mode of ["replicated", "global"] as const)
  for (const FailureAction of ["pause", "continue", "rollback"] as const)
    test(`keeps ${Mode} tasks running when an update names a missing image (failure action ${FailureAction})`, async () => {
      const world = await worldOf(2);
      await world.put({ ...image("app:1"), Mode, Update: { FailureAction, Parallelism: 0 } });
      await world.run(2000);
      const before = idsOf(world);
      await world.put(image("app:typo"));
      await world.run(20_000);
      assert.deepEqual([idsOf(world), updateOf(world).failure?.version], [before, 2]);
      await world.put(image("app:1"));
      await world.run(20_000);
      assert.deepEqual([idsOf(world), world.services.status()[0]?.isSettled], [before, true]);
    });

test("replaces one task at a time even if the previous update failed for every replica", async () => {
  const world = await worldOf(1);
  await world.put({ ...image("app:1"), Replicas: 3, Update: { FailureAction: "continue" } });
  await world.run(2000);
  await world.put(image("app:typo"));
  await world.run(20_000);
  await world.put(image("app:2"));
  world.onStep = () => assert.ok(world.running.length >= 2);
  await world.run(40_000);
  assert.deepEqual([updateOf(world).state, updateOf(world).failure], ["completed", undefined]);
});

for (const cause of ["a crash", "a dead host", "a drain"])
  test(`while an update is paused, a task lost to ${cause} restarts with the old spec`, async () => {
    const world = await worldOf(2);
    await world.put(image("app:1"));
    await world.run(2000);
    await world.put(image("app:typo"));
    await world.run(5000);
    const [task = assert.fail()] = world.running;
    const node = world.nodes.find(({ id }) => id === task.node) ?? assert.fail();
    if (cause === "a crash") await world.fail(task);
    else if (cause === "a drain") await world.changeNode(node, { availability: "drain" });
    else world.silent.add(node.id);
    await world.run(10_000);
    assert.deepEqual(
      world.running.map(({ id, container }) => [id === task.id, container.Command.Image]),
      [[false, "app:1"]],
    );
  });

test("replaces a task on the same node even if the node has room for only one task", async () => {
  const world = await worldOf(0);
  for (let i = 0; i < 2; i++)
    await world.addNode({ machine: { architecture: "amd64", memory: 1000, cpus: 1 } });
  await world.put({
    Ports: [{ Published: 80, Target: 80, Mode: "host" }],
    Reservations: { Memory: 1000 },
    MaxReplicasPerNode: 1,
  });
  await world.run(2000);
  const node = world.running[0]?.node;
  await world.put(changed);
  await world.run(10_000);
  assert.deepEqual([updated(world), world.running[0]?.node], [1, node]);
});

for (const absence of ["paused", "away", "unready", "down"] as const)
  test(`defers a global service's update on a node while that node is ${absence}`, async () => {
    const world = await worldOf(3);
    await world.put({ Mode: "global" });
    await world.run(2000);
    for (const [at, node] of world.nodes.entries()) {
      const versions = () =>
        world.running.filter(({ container }) => container.Command.Args[0] === `v${at}`).length;
      if (absence === "paused") await world.changeNode(node, { availability: "pause" });
      else world.statuses.set(node.id, { state: absence, code: "no-heartbeat", reason: "test" });
      await world.put({ Container: { Command: { Args: [`v${at}`] } } });
      await world.run(25_000);
      assert.equal(versions(), 2);
      if (absence !== "down") {
        assert.deepEqual([updateOf(world).state, world.running.length], ["updating", 3]);
        assert.match(problemsOf(world).join(), new RegExp(`node ${node.hostname} is`));
      }
      world.statuses.clear();
      await world.changeNode(node, { availability: "active" });
      await world.run(10_000);
      assert.deepEqual([versions(), updateOf(world).state], [3, "completed"]);
    }
  });

test("a task failure after the update's monitoring window does not pause the update", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Update: { Monitor: 2, Delay: 20 } });
  await world.run(2000);
  await world.put(changed);
  await world.run(10_000);
  await exitNewTasks(world, "failed");
  await world.run(60_000);
  assert.deepEqual(
    [updateOf(world).state, updateOf(world).failure, updated(world)],
    ["completed", undefined, 2],
  );
});

test("reports a new service as stable only after its tasks have stayed up for several seconds", async () => {
  const world = await worldOf(1);
  await world.put({});
  await world.run(4000);
  assert.equal(world.services.status()[0]?.isStable, false);
  await world.run(2000);
  assert.equal(world.services.status()[0]?.isStable, true);
});

test("a rollback uses its own settings", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 3, Rollback: { Parallelism: 0, Order: "start-first" } });
  await world.put({ ForceUpdate: 1 });
  await world.run(30_000);
  await world.services.rollBack("web");
  await world.run(500);
  assert.equal(world.running.length, 6);
});

test("a restart keeps the rollback target, and pauses instead of rolling back", async () => {
  const world = await worldOf(1);
  await world.put({ Replicas: 2, Update: { FailureAction: "rollback" } });
  await world.put({ ForceUpdate: 1 });
  await world.run(20_000);
  const before = world.services.find("web");
  for (const [fault, state] of [
    [undefined, "completed"],
    ["crashed", "paused"],
  ]) {
    world.fault = () => fault;
    await world.services.restart("web");
    await world.run(20_000);
    const { spec, previous, update } = world.services.find("web");
    assert.deepEqual([spec, previous, update?.state], [before.spec, before.previous, state]);
    assert.equal(world.running[0]?.spec.version, 3);
  }
});
