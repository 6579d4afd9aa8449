import assert from "node:assert/strict";
import { test } from "node:test";
import { fabricTable, settingsKey } from "../../../src/cluster/index.ts";
import { newKeyring } from "../../../src/cluster/records/keyring.ts";
import type { TaskRecord } from "../../../src/services/model/records.ts";
import { backendTable } from "../../../src/services/model/records.ts";
import { ServiceWorld } from "../manager/service-world.ts";

/** Returns a two-node cluster with one `web` task on the second node, pinned there if `isPinned`. */
async function oneTask(isPinned: boolean) {
  const world = new ServiceWorld();
  const [first, node] = [await world.addNode({ availability: "pause" }), await world.addNode()];
  await world.put({ Constraints: isPinned ? ["node.hostname==host2"] : [] });
  await world.run(1000);
  await world.changeNode(first, { availability: "active" });
  const [{ id } = assert.fail()] = world.running;
  const task = (): TaskRecord | undefined => world.services.tasks().find((one) => one.id === id);
  return { world, first, node, id, task };
}

test("keeps a task on a reconnected node if the task is still needed", async () => {
  const reasons: Readonly<
    Record<string, (fixture: Awaited<ReturnType<typeof oneTask>>) => Promise<unknown>>
  > = {
    nothing: async () => {},
    "a successor": ({ world, first }) => world.changeNode(first, { hostname: "host2" }),
    "an update": ({ world }) => world.put({ ForceUpdate: 1 }),
    "fewer replicas": ({ world }) => world.put({ Replicas: 0 }),
    "a drain": ({ world, node }) => world.changeNode(node, { availability: "drain" }),
  };
  for (const [reason, act] of Object.entries(reasons)) {
    const fixture = await oneTask(true);
    const { world, node, id } = fixture;
    const isBackend = () =>
      [...world.store.range(backendTable.keyPrefix)].some(({ key }) => key.endsWith(node.id));
    world.silent.add(node.id);
    await world.run(1000);
    assert.deepEqual([fixture.task()?.status.state, world.running, isBackend()], ["orphaned", [], true]);
    await act(fixture);
    await world.run(2000);
    assert.equal(isBackend(), reason === "nothing" || reason === "an update", reason);
    world.silent.clear();
    await world.run(10_000);
    assert.equal(
      world.running.some((task) => task.id === id),
      reason === "nothing",
      reason,
    );
    assert.ok(world.running.length <= 1);
  }
});

test("a node that is marked as down cannot report a task as running", async () => {
  const { world, node, id, task } = await oneTask(true);
  const report = (State: TaskRecord["status"]["state"]) =>
    world.services.report(node.id, { Tasks: [{ Task: id, State, Message: "" }] });
  await report("orphaned");
  assert.equal(task()?.status.state, "running");
  world.silent.add(node.id);
  await world.run(1000);
  await report("running");
  await world.run(1000);
  assert.equal(task()?.status.state, "orphaned");
  await report("failed");
  assert.deepEqual([task()?.status.state, task()?.spec.desiredState], ["failed", "shutdown"]);
});

test("an update does not wait for a disconnected node to stop its task", async () => {
  const { world, first, node } = await oneTask(false);
  world.statuses.set(node.id, { state: "disconnected", code: "no-heartbeat", reason: "cut" });
  await world.put({ ForceUpdate: 1 });
  await world.run(10_000);
  const [service] = world.services.status(world.services.all());
  assert.deepEqual([service?.update?.state, service?.isSettled], ["completed", true]);
  assert.ok(world.running.some((task) => task.node === first.id));
});

test("reschedules a task that a node has not acknowledged within 30 s", async () => {
  const { world, first, node } = await oneTask(false);
  world.statuses.set(first.id, { state: "ready", code: "ready", reason: "" }); // stalled agent
  await world.put({ Replicas: 2 });
  await world.run(29_000);
  assert.equal(world.running.length, 1);
  await world.run(3000);
  assert.deepEqual(
    world.running.map((task) => task.node),
    [node.id, node.id],
  );
  assert.ok(
    world.services
      .tasks()
      .some(({ status }) => status.message === "node host1 did not accept the task within 30s"),
  );
});

/** Returns a cluster whose nodes are ready but never accept a task. */
async function stalledNodes(count: number, Replicas: number) {
  const world = new ServiceWorld();
  for (let i = 0; i < count; i++)
    world.statuses.set((await world.addNode()).id, { state: "ready", code: "ready", reason: "" });
  await world.put({ Replicas });
  await world.run(1000);
  return world;
}

test("leaves tasks on slow nodes until another node can do better", async () => {
  for (const count of [1, 3]) {
    const world = await stalledNodes(count, count);
    await world.run(100_000);
    assert.equal(world.services.tasks().length, count);
    await world.addNode();
    await world.run(5000);
    assert.equal(world.running.length, count);
  }
});

test("doubles the wait each time a task moves, and never picks the same node", async () => {
  const world = await stalledNodes(2, 1);
  await world.run(220_000);
  const tasks = world.services.tasks().toSorted((a, b) => a.created - b.created);
  const start = tasks[0]?.created ?? 0;
  assert.deepEqual(
    tasks.map(({ created }) => Math.round((created - start) / 1000)),
    [0, 30, 90, 210],
  );
  assert.ok(tasks.every(({ node }, i) => node !== tasks[i + 1]?.node));
});

test("a few late heartbeats do not move a task", async () => {
  const world = await stalledNodes(1, 1);
  const [{ id, node = assert.fail() } = assert.fail()] = world.services.tasks();
  await world.addNode();
  world.statuses.set(node, { state: "disconnected", code: "no-heartbeat", reason: "slow" });
  await world.run(20_000);
  world.statuses.clear();
  await world.run(2000);
  assert.deepEqual(
    world.running.map((task) => task.id),
    [id],
  );
});

test("a longer heartbeat timeout gives nodes more time to acknowledge a task", async () => {
  const { world, first } = await oneTask(false);
  const keyring = newKeyring("key", 0);
  const setTimeoutTo = (heartbeatTimeout: number) =>
    world.store.transact((transaction) => {
      const times = { heartbeatTimeout, restartGrace: 300_000 };
      fabricTable.put(transaction, settingsKey, { dataPort: 1, gossipPort: 2, keyring, cas: keyring, times });
    });
  await setTimeoutTo(100_000);
  world.statuses.set(first.id, { state: "ready", code: "ready", reason: "" }); // stalled agent
  await world.put({ Replicas: 2 });
  await world.run(1000);
  await setTimeoutTo(20_000);
  await world.run(58_000);
  assert.equal(world.running.length, 1);
  await world.run(3000);
  assert.equal(world.running.length, 2);
});

test("continues an update after 40 s if a node fails to stop the old task", async () => {
  const { world, node, task } = await oneTask(false);
  const counts = () =>
    [...world.store.range(backendTable.keyPrefix)].find(({ key }) => key.endsWith(node.id))?.value;
  world.statuses.set(node.id, { state: "ready", code: "ready", reason: "" }); // stalled agent
  await world.put({ Constraints: ["node.hostname!=host2"] });
  await world.run(39_000);
  assert.deepEqual([counts(), world.running.length], [{ serving: 0, stopping: 1 }, 1]);
  await world.run(3000);
  assert.deepEqual(
    [counts(), task()?.status.message],
    [undefined, "timed out waiting for the node to stop the task"],
  );
  assert.equal(world.running.length, 1);
});

for (const State of ["preparing", "starting"] as const)
  test(`pauses an update and keeps the old task if the new task is stuck in ${State}`, async () => {
    const { world, first, node } = await oneTask(false);
    await world.changeNode(first, { availability: "pause" });
    world.statuses.set(node.id, { state: "ready", code: "ready", reason: "" }); // the test reports for this node
    const Health = { Args: ["true"], StartPeriod: 180, Interval: 30, Timeout: 30, Retries: 2 };
    await world.put({ Health, Update: { Order: "start-first" } });
    await world.run(1000);
    const { id: Task } =
      world.services.tasks().find(({ status }) => status.state === "assigned") ?? assert.fail();
    await world.services.report(node.id, { Tasks: [{ Task, State, Message: "" }] });
    await world.changeNode(first, { availability: "active" });
    const update = () => world.services.all()[0]?.update;
    world.now += 35 * 60_000 - 2000;
    await world.run(1000);
    assert.equal(update()?.state, "updating");
    await world.run(10_000);
    assert.equal(update()?.state, "paused");
    assert.match(update()?.message ?? "", /node host2 did not start the task within 35 minutes$/);
    assert.deepEqual(
      world.running.map(({ spec }) => spec.version),
      [1],
    );
  });

test("extends the task startup timeout for offline nodes and for images that may have a health check", async () => {
  const hour = 3_600_000;
  for (const [fields, isOffline, waitMs, expected] of [
    [{}, false, hour, "rejected"],
    [{}, true, hour, "starting"],
    [{ Container: { Command: { Image: "box" } } }, false, 24 * hour, "starting"],
    [{ Container: { Command: { Image: "box" } } }, false, 25 * hour, "rejected"],
  ] as const) {
    const world = new ServiceWorld();
    const node = await world.addNode();
    world.statuses.set(node.id, { state: "ready", code: "ready", reason: "" }); // the test reports for this node
    await world.put(fields);
    await world.run(1000);
    const [{ id: Task } = assert.fail()] = world.services.tasks();
    await world.services.report(node.id, { Tasks: [{ Task, State: "starting", Message: "" }] });
    if (isOffline)
      world.statuses.set(node.id, { state: "disconnected", code: "no-heartbeat", reason: "cut" });
    await world.run(1000);
    world.now += waitMs;
    world.statuses.set(node.id, { state: "ready", code: "ready", reason: "" });
    await world.run(1000);
    assert.equal(world.services.tasks().find(({ id }) => id === Task)?.status.state, expected);
  }
});
