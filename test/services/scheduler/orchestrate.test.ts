import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { TaskRecord } from "../../../src/services/model/records.ts";
import { ServiceWorld, worldOf } from "../manager/service-world.ts";

/** Returns the number of running tasks per node. */
function counts({ nodes, running }: ServiceWorld): readonly number[] {
  return nodes.map(({ id }) => running.filter(({ node }) => node === id).length);
}

const slots = (tasks: readonly TaskRecord[]) => tasks.map(({ slot }) => slot).sort((a, b) => a - b);

test("spreads replicas across nodes and scales to the desired count", async () => {
  const world = await worldOf(3);
  await world.put({ Replicas: 6 });
  await world.run(2000);
  assert.deepEqual(counts(world), [2, 2, 2]);
  await world.put({ Replicas: 2 });
  await world.run(2000);
  assert.deepEqual(slots(world.running), [1, 2]);
  assert.equal(world.services.tasks().length, 2);
  await world.services.remove("web");
  await world.run(2000);
  assert.deepEqual(world.services.tasks(), []);
});

test("a global service runs one task on each node that satisfies its constraints", async () => {
  const world = await worldOf(3);
  const [first, second] = world.nodes;
  assert.ok(first !== undefined && second !== undefined);
  await world.changeNode(second, { labels: { disk: "ssd" } });
  await world.put({ Mode: "global", Constraints: ["node.labels.disk!=ssd"] });
  await world.run(2000);
  assert.deepEqual(counts(world), [1, 0, 1]);
  await world.changeNode(second, { labels: {} });
  await world.changeNode(first, { availability: "drain" });
  await world.run(2000);
  assert.deepEqual(counts(world), [0, 1, 1]);
});

test("schedules at most one replica per node when a service publishes a host-mode port", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 3, Ports: [{ Published: 8080, Target: 80, Mode: "host" }] });
  await world.run(2000);
  assert.deepEqual(counts(world), [1, 1]);
  const waiting = world.services.tasks().filter(({ status }) => status.state === "pending");
  assert.deepEqual(
    waiting.map(({ status }) => status.message),
    ["no eligible node has the required host ports available"],
  );
});

test("starts replacements before stopping a drained node's servers", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 4, Ports: [{ Published: 80, Target: 80 }] });
  await world.run(2000);
  let min = 4;
  world.onStep = () => {
    min = Math.min(min, world.running.length);
  };
  const [first] = world.nodes;
  assert.ok(first !== undefined);
  await world.changeNode(first, { availability: "drain" });
  await world.run(4000);
  assert.deepEqual([counts(world), min], [[0, 4], 4]);
});

test("reschedules tasks from a down node", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 2 });
  await world.run(2000);
  const [first] = world.nodes;
  assert.ok(first !== undefined);
  world.silent.add(first.id);
  await world.run(2000);
  assert.deepEqual(counts(world), [0, 2]);
  const lost = world.services.tasks().find(({ node }) => node === first.id);
  assert.deepEqual([lost?.status.state, lost?.spec.desiredState], ["orphaned", "shutdown"]);
});

for (const [order, min, max] of [
  ["stop-first", 3, 4],
  ["start-first", 4, 5],
] as const)
  test(`a ${order} rolling update replaces one task at a time`, async () => {
    const world = await worldOf(2);
    await world.put({ Replicas: 4, Update: { Order: order, Monitor: 2, Delay: 1 } });
    await world.run(2000);
    const seen = new Set<number>();
    world.onStep = () => void seen.add(world.running.length);
    await world.put({ Container: { Command: { Args: ["nginx"] } } });
    await world.run(40_000);
    assert.deepEqual([Math.min(...seen), Math.max(...seen)], [min, max]);
    assert.equal(world.services.all()[0]?.update?.state, "completed");
    for (const { container } of world.running) assert.deepEqual(container.Command.Args, ["nginx"]);
  });

test("a failed update pauses, rolls back or continues according to FailureAction", async () => {
  for (const [FailureAction, state, program] of [
    ["pause", "paused", "broken"],
    ["rollback", "rolled-back", "httpd"],
    ["continue", "completed", "broken"],
  ] as const) {
    const world = await worldOf(2);
    await world.put({ Replicas: 3, Update: { FailureAction } });
    await world.run(2000);
    world.fault = ({ container, spec }) =>
      container.Command.Args[0] === "broken" && spec.failures === 0 ? "exit status 1" : undefined;
    await world.put({ Container: { Command: { Args: ["broken"] } } });
    await world.run(120_000);
    const [service] = world.services.all();
    assert.equal(service?.update?.state, state);
    assert.match(service.update.message, /^task web\.\d\..* exit status 1$/);
    assert.deepEqual(service.spec.Container.Command.Args, [program]);
    assert.equal(world.running.length, 3);
  }
});

test("restarts a failing task with exponential backoff until MaxAttempts is reached", async () => {
  const world = await worldOf(1);
  const starts: number[] = [];
  world.fault = () => {
    starts.push(world.now);
    return "exit status 1";
  };
  await world.put({ Restart: { Delay: 1, MaxAttempts: 4 } });
  await world.run(60_000);
  const delays = starts.slice(1).map((time, i) => Math.round((time - (starts[i] ?? 0)) / 1000));
  assert.deepEqual(delays, [1, 2, 4, 8]);
  const [task] = world.services.tasks().filter(({ spec }) => spec.desiredState === "running");
  assert.deepEqual([task?.status.state, task?.status.message], ["failed", "exit status 1"]);
});

test("restarts a completed task according to the restart condition", async () => {
  for (const [Condition, count] of [
    ["any", 1],
    ["on-failure", 0],
    ["none", 0],
  ] as const) {
    const world = await worldOf(1);
    await world.put({ Restart: { Condition, Delay: 0 } });
    await world.run(1000);
    const [task] = world.running;
    assert.ok(task?.node !== undefined);
    await world.services.report(task.node, { Tasks: [{ Task: task.id, State: "complete", Message: "" }] });
    await world.run(2000);
    assert.equal(world.running.length, count, Condition);
  }
});

test("keeps the pace of a rolling update despite clock skew between managers", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 4 });
  await world.run(2000);
  world.now += 60_000;
  await world.put({ ForceUpdate: 1 });
  world.now -= 60_000;
  await world.run(4000);
  assert.equal(world.running.filter(({ spec }) => spec.version === 1).length, 3);
});

test("keeps old tasks running when an update has an unsatisfiable placement constraint", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 3 });
  await world.run(2000);
  await world.put({ Constraints: ["node.labels.zone==typo"] });
  await world.run(20_000);
  const kept = world.running;
  assert.equal(kept.length, 3);
  assert.match(
    world.services
      .status(world.services.all())[0]
      ?.problems.map(({ message }) => message)
      .join() ?? "",
    /satisfies the placement constraints/,
  );
  await world.put({ Replicas: 4 });
  await world.services.rollBack("web");
  await world.run(20_000);
  assert.deepEqual(slots(world.running), [1, 2, 3]);
  for (const task of kept) assert.ok(world.running.some(({ id }) => id === task.id));
});

for (const successor of ["runs", "fails", "fails for good"])
  test(`enforces placement constraints while an update is paused (replacement task ${successor})`, async () => {
    const world = new ServiceWorld();
    const labels = { trusted: "yes" };
    for (let i = 0; i < 2; i++) await world.addNode({ labels });
    const Restart = { Condition: successor === "fails for good" ? "none" : "any" } as const;
    await world.put({ Replicas: 2, Constraints: ["node.labels.trusted==yes"], Restart });
    await world.run(2000);
    world.fault = () => "broken";
    await world.put({ ForceUpdate: 1 });
    await world.run(3000);
    if (successor === "runs") world.fault = () => undefined;
    await world.run(20_000);
    const outdated = world.running.find(({ spec }) => spec.version === 1);
    const node = world.nodes.find(({ id }) => id === outdated?.node) ?? assert.fail();
    assert.equal(world.services.all()[0]?.update?.state, "paused");
    await world.changeNode(node, { labels: {} });
    await world.run(5000);
    assert.ok(world.running.every((task) => task.node !== node.id));
    assert.equal(world.running.length, successor === "runs" ? 2 : 0);
  });

test("a rolling update has no downtime when the new task's node loses a required label", async () => {
  const world = new ServiceWorld();
  const labels = { trusted: "yes" };
  const [first, second] = [await world.addNode({ labels }), await world.addNode({ labels })];
  await world.put({ Constraints: ["node.labels.trusted==yes"], Update: { Order: "start-first" } });
  await world.run(2000);
  world.statuses.set(second.id, { state: "ready", code: "ready", reason: "" }); // don't start the task yet
  await world.changeNode(first, { availability: "pause" }); // or the new task would join the old one
  await world.put({ ForceUpdate: 1 });
  await world.run(1000);
  await world.changeNode(first, { availability: "active" });
  const wantedOnSecond = () =>
    world.services.tasks().filter(({ node, spec }) => node === second.id && spec.desiredState === "running");
  assert.equal(wantedOnSecond().length, 1);
  await world.changeNode(second, { labels: {} });
  world.statuses.clear();
  world.onStep = () => assert.deepEqual([wantedOnSecond(), world.running.length > 0], [[], true]);
  await world.run(10_000);
  assert.deepEqual(
    world.running.map(({ node, spec }) => [node, spec.version]),
    [[first.id, 2]],
  );
});

test("reports a problem when no node satisfies a global service's constraints", async () => {
  const world = await worldOf(2);
  const problems = () =>
    world.services.status(world.services.all())[0]?.problems.map(({ message }) => message);
  const node = await world.addNode({ labels: { zone: "a" } });
  await world.put({ Mode: "global", Constraints: ["node.labels.zone==a"] });
  await world.run(2000);
  assert.deepEqual(problems(), []);
  await world.addNode({ labels: { zone: "drained" }, availability: "drain" });
  for (const zone of ["typo", "drained"])
    await assert.rejects(
      world.put({ Constraints: [`node.labels.zone==${zone}`] }),
      /all tasks of web would stop/,
    );
  await world.changeNode(node, { labels: {} });
  await world.run(2000);
  assert.deepEqual(problems(), [
    "service web has no tasks: no active node satisfies the placement constraints",
  ]);
});

test("reschedules a rejected task on another node", async () => {
  const world = await worldOf(2);
  world.faultState = "rejected";
  world.fault = ({ node }) => (node === world.nodes[0]?.id ? "no such program" : undefined);
  await world.put({ Replicas: 2 });
  await world.run(10_000);
  assert.deepEqual(counts(world), [0, 2]);
});

test("converges to one running task per replica after random scaling, updates and failures", () =>
  fc.assert(
    fc.property(
      fc.array(
        fc.record({
          do: fc.constantFrom("scale", "update", "crash", "silence", "return", "drain", "activate"),
          number: fc.nat(5),
          order: fc.constantFrom("stop-first" as const, "start-first" as const),
          pause: fc.integer({ min: 0, max: 6000 }),
        }),
        { maxLength: 25 },
      ),
      async (steps) => {
        const world = await worldOf(3);
        await world.put({ Replicas: 3, Update: { FailureAction: "continue" } });
        for (const { do: what, number, order, pause } of steps) {
          const node = world.nodes[number % 3];
          const task = world.running[number % Math.max(1, world.running.length)];
          assert.ok(node !== undefined);
          if (what === "scale") await world.put({ Replicas: number });
          else if (what === "update")
            await world.put({
              Container: { Command: { Args: [`version ${number}`] } },
              Update: { Order: order, Parallelism: number, FailureAction: "continue" },
            });
          else if (what === "crash" && task !== undefined) await world.fail(task);
          else if (what === "silence") world.silent.add(node.id);
          else if (what === "return") world.silent.delete(node.id);
          else if (what === "drain") await world.changeNode(node, { availability: "drain" });
          else if (what === "activate") await world.changeNode(node, { availability: "active" });
          await world.run(pause);
        }
        world.silent.clear();
        for (const node of world.nodes) await world.changeNode(node, { availability: "active" });
        await world.run(400_000);
        const [service] = world.services.all();
        const desiredState = Array.from({ length: service?.spec.Replicas ?? 0 }, (_, i) => i + 1);
        assert.deepEqual(slots(world.running), desiredState);
        for (const {
          spec: { version },
        } of world.running)
          assert.equal(version, service?.taskVersion);
      },
    ),
    { numRuns: 30 },
  ));

test("waits before replacing a task that was stopped unexpectedly by its node", async () => {
  const world = await worldOf(1);
  await world.put({});
  await world.run(1000);
  const [{ id, node = assert.fail() } = assert.fail()] = world.running;
  await world.services.report(node, { Tasks: [{ Task: id, State: "shutdown", Message: "" }] });
  await world.run(1000);
  assert.equal(world.running.length, 0);
  await world.run(500);
  assert.equal(world.running.length, 1);
});

test("breaks scheduling ties by picking the node with the fewest tasks overall", async () => {
  const world = await worldOf(3);
  for (const Name of ["a", "b", "c"]) {
    await world.services.create(ServiceSpec.parse({ Name, Container: { Command: { Args: ["httpd"] } } }));
    await world.run(1000);
  }
  assert.deepEqual(counts(world), [1, 1, 1]);
});

test("resets the failure count after a task has run for more than five minutes", async () => {
  const world = await worldOf(1);
  await world.put({ Restart: { Delay: 1 } });
  const failuresAfterRunOf = async (ms: number) => {
    await world.run(1000);
    world.now += ms;
    await world.fail(world.running[0] ?? assert.fail());
    await world.run(10_000);
    return world.running[0]?.spec.failures;
  };
  assert.equal(await failuresAfterRunOf(0), 1);
  assert.equal(await failuresAfterRunOf(280_000), 2);
  assert.equal(await failuresAfterRunOf(300_000), 0);
});

test("keeps the finished tasks of a service that is scaled to 0, until it runs again", async () => {
  const world = await worldOf(1);
  const finishedAfter = async (Replicas: number) => {
    await world.put({ Replicas });
    await world.run(10_000);
    return world.services
      .tasks()
      .flatMap(({ slot, status }) => (status.state === "shutdown" ? slot : []))
      .sort();
  };
  assert.deepEqual(
    [await finishedAfter(2), await finishedAfter(0), await finishedAfter(1)],
    [[], [1, 2], [1]],
  );
});

test("keeps a history of four finished tasks per replica", async () => {
  const world = await worldOf(1);
  await world.put({ Restart: { Delay: 0.1 } });
  const ended: string[] = [];
  for (let i = 0; i < 6; i++) {
    await world.run(5000);
    const task = world.running[0] ?? assert.fail();
    ended.push(task.id);
    await world.fail(task);
  }
  await world.run(5000);
  const kept = world.services.tasks().filter(({ status }) => status.state === "failed");
  assert.deepEqual(kept.map(({ id }) => id).sort(), ended.slice(-4).sort());
});
