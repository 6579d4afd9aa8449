import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpec } from "../../../src/api/index.ts";
import type { NodeRecord } from "../../../src/cluster/index.ts";
import { DrainProgress } from "../../../src/services/manager/drain-progress.ts";
import { hasEnded } from "../../../src/services/model/records.ts";
import { isWanted } from "../../../src/services/scheduler/slot.ts";
import { type ServiceWorld, worldOf } from "./service-world.ts";
import { nfs, nodeAt, placementOf, specWith, volume } from "./stateful-world.ts";

const web = (fields = {}) => specWith("web", [], fields);

/** Runs a service on the first node, adds a second node, and drains the first. */
async function drained(spec: ServiceSpec, other: Partial<NodeRecord> = {}) {
  const world = await worldOf(1);
  await world.services.create(spec);
  await world.run(10_000);
  await world.addNode(other);
  await world.changeNode(nodeAt(world, 1), { availability: "drain" });
  return world;
}

const watch = (world: ServiceWorld) => new DrainProgress(world.services, nodeAt(world, 1).id);

/** Runs the world until the drain is done or a minute has passed, and returns each distinct report. */
async function follow(world: ServiceWorld, drain = watch(world)): Promise<string[]> {
  const reports = new Set<string>();
  for (const end = world.now + 60_000; world.now < end; await world.run(500)) {
    const { Replicas, Done } = drain.read(world.now) ?? assert.fail();
    reports.add(Replicas.map(({ Replica, State, Message }) => `${Replica} ${State} ${Message}`).join("; "));
    if (Done) break;
  }
  return [...reports];
}

test("is done only when the new task has stayed up and the old one has stopped", async () => {
  const world = await drained(web());
  assert.deepEqual(await follow(world), [
    "web.1 moving starting the new task",
    "web.1 moving verifying that the new task stays up",
    "web.1 moved to host2",
  ]);
  assert.equal(placementOf(world), "web.1@2");
  assert.deepEqual(await follow(world), [""]);
});

const machine = { architecture: "amd64", cpus: 1, memory: 2 ** 20 };
for (const [what, spec, reason] of [
  ["a volume", specWith("web", [volume()]), /volume data is on node host1.*weft node activate host1/],
  ["a constraint", web({ Constraints: ["node.hostname==host1"] }), /placement constraints/],
  ["a reservation", web({ Reservations: { Memory: 2 ** 30 } }), /memory left to reserve/],
] as const)
  test(`lists a replica that stays down because of ${what}, even to a later client`, async () => {
    const world = await drained(spec, { machine });
    const last = (await follow(world)).at(-1) ?? "";
    assert.match(last, /^web\.1 failed is down: /);
    assert.match(last, reason);
    assert.deepEqual([placementOf(world), await follow(world)], ["", [last]]);

    await world.changeNode(nodeAt(world, 1), { availability: "active" });
    await world.run(5000);
    assert.deepEqual([placementOf(world), watch(world).read(world.now)], ["web.1@1", undefined]);
  });

test("reports a new task that crashes soon after it started", async () => {
  const world = await drained(web());
  const drain = watch(world);
  drain.read(world.now);
  await world.run(2000);
  await world.fail(world.running[0] ?? assert.fail());
  assert.deepEqual(await follow(world, drain), ["web.1 failed is down: killed"]);
});

test("lists a global service's task as stopped, which is no failure", async () => {
  const world = await drained(web({ Mode: "global" }));
  assert.equal((await follow(world)).at(-1), "web stopped global service");
});

test("waits for a running job", async () => {
  const world = await drained(web({ Mode: "replicated-job" }));
  const drain = watch(world);
  assert.deepEqual(await follow(world, drain), ["web.1 moving waiting for the job to finish"]);
  const { id } = world.running[0] ?? assert.fail();
  await world.services.report(nodeAt(world, 1).id, { Tasks: [{ Task: id, State: "complete", Message: "" }] });
  assert.deepEqual(await follow(world, drain), ["web.1 stopped needs no replacement"]);
});

test("lists a scheduled job that can't run anywhere else", async () => {
  const world = await drained(
    specWith("web", [volume()], { Mode: "replicated-job", Schedule: "* * * * * *" }),
  );
  await world.services.report(nodeAt(world, 1).id, {
    Tasks: world.running.map(({ id }) => ({ Task: id, State: "complete", Message: "" })),
  });
  assert.deepEqual(await follow(world), [
    "web stopped misses its runs: it needs node host1, which is set to drain",
  ]);
});

test("waits for the tasks of a removed service", async () => {
  const world = await drained(web());
  await world.services.remove("web");
  assert.match((await follow(world))[0] ?? "", /^web\.1 moving/);
  assert.ok(world.services.tasks().every(hasEnded));
});

test("doesn't wait for a node that is down", async () => {
  const world = await drained(web());
  world.silent.add(nodeAt(world, 1).id);
  assert.equal((await follow(world)).at(-1), "web.1 moved to host2");
});

test("reports a task that the node fails to stop", async () => {
  const world = await drained(web());
  await world.run(500);
  await world.decide();
  assert.deepEqual(watch(world).read(world.now)?.Replicas[0]?.Message, "stopping the old task");
  world.now += 120_000;
  await world.decide();
  assert.match((await follow(world)).join(), /^web\.1 failed may still be running: timed out/);
});

const server = web({ Ports: [{ Published: 8080, Target: 80 }], Constraints: ["node.labels.closed!=yes"] });

test("a server whose new task fails keeps running on the drained node until it can move", async () => {
  const world = await drained(server);
  world.fault = () => "no such file";
  assert.match(
    (await follow(world)).at(-1) ?? "",
    /^web\.1 failed still runs on this node.*: no such file\. To retry/,
  );
  await world.run(20_000);
  assert.equal(placementOf(world), "web.1@1");
  world.fault = () => undefined;
  await world.run(60_000);
  assert.equal(placementOf(world), "web.1@2");
});

test("a server stops on a node that violates its constraints, even if its new task fails", async () => {
  const world = await drained(server);
  world.fault = () => "no such file";
  await world.changeNode(nodeAt(world, 1), { labels: { closed: "yes" } });
  await world.run(5000);
  assert.equal(placementOf(world), "");
});

for (const Condition of ["any", "on-failure"] as const)
  test(`activating a node cancels a failing move under restart condition ${Condition}`, async () => {
    const world = await drained({ ...server, Restart: { ...server.Restart, Condition } });
    world.faultState = "complete";
    world.fault = ({ node }) => (node === nodeAt(world, 2).id ? "exited with code 0" : undefined);
    assert.match((await follow(world)).at(-1) ?? "", /^web\.1 failed still runs/);
    await world.changeNode(nodeAt(world, 1), { availability: "active" });
    await world.run(20_000);
    assert.deepEqual(
      world.services
        .tasks()
        .filter(isWanted)
        .map(({ status }) => status.state),
      ["running"],
    );

    world.fault = () => undefined;
    await world.changeNode(nodeAt(world, 1), { availability: "drain" });
    await world.decide();
    assert.equal((await follow(world)).at(-1), "web.1 moved to host2");
  });

test("names the writer that it waits for, and fails only the drain during which it is killed", async () => {
  const world = await drained(specWith("web", [nfs]));
  const [{ id: Task, name } = assert.fail()] = world.running;
  const source = nodeAt(world, 1).id;
  world.statuses.set(source, { state: "ready", code: "ready", reason: "" }); // it reports nothing by itself
  const drain = watch(world);
  const waiting = `web.1 moving stopping ${name}: waiting up to 300s for it to save its data and exit`;
  assert.equal((await follow(world, drain)).at(-1), waiting);

  await world.services.report(source, {
    Tasks: [{ Task, State: "shutdown", Message: "killed", IsKilled: true }],
  });
  assert.deepEqual(await follow(world, drain), ["web.1 failed may have lost data: killed"]);
  assert.equal((await follow(world)).at(-1), "web.1 moved to host2");
});
