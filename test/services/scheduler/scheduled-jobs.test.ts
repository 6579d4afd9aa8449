import assert from "node:assert/strict";
import { test } from "node:test";
import { type ServiceSpecInput, scheduleFindings } from "../../../src/api/index.ts";
import { nodeStatus, nodeTable } from "../../../src/cluster/index.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";
import { nodeAt, placementOf } from "../manager/stateful-world.ts";

const [minute, hour, day] = [60_000, 3_600_000, 86_400_000];

/** Creates an hourly job at 08:00 UTC. */
async function hourlyJob(fields: Partial<ServiceSpecInput> = {}) {
  const world = await worldOf(2);
  await world.put({ Mode: "replicated-job", Schedule: "0 * * * *", ...fields });
  await world.run(3000);
  return world;
}

/** Advances to the next full hour plus `lateMs`, and gives a run time to start. */
async function nextHour(world: ServiceWorld, lateMs = 0) {
  world.now += hour - (world.now % hour) + lateMs;
  await world.run(3000);
}

async function complete(world: ServiceWorld) {
  assert.notEqual(world.running.length, 0);
  for (const { node = assert.fail(), id } of world.running)
    await world.services.report(node, { Tasks: [{ Task: id, State: "complete", Message: "" }] });
  await world.run(1000);
}

const statusOf = ({ services }: ServiceWorld) => services.status()[0] ?? assert.fail();
const runsOf = (world: ServiceWorld) => statusOf(world).runs ?? assert.fail();
const historyOf = (world: ServiceWorld) =>
  runsOf(world)
    .History.map(
      ({ Time, Result, Count }) => `${Time.slice(11, 16)} ${Result}${Count > 1 ? ` ${Count}` : ""}`,
    )
    .reverse()
    .join(", ");
const findingsOf = (world: ServiceWorld) =>
  scheduleFindings("web", runsOf(world))
    .map(({ Level, Found }) => `${Level}: ${Found}`)
    .join("\n");

for (const Mode of ["replicated-job", "global-job"] as const)
  test(`a scheduled ${Mode} runs on its schedule and at no other time`, async () => {
    const world = await hourlyJob({ Mode });
    const disturb = async () => {
      for (const change of [
        () => world.put({}),
        () => world.put({ ForceUpdate: statusOf(world).version }),
        () => world.put({ Schedule: statusOf(world).spec.Schedule === "@hourly" ? "0 * * * *" : "@hourly" }),
        () => world.put(Mode === "global-job" ? {} : { Replicas: statusOf(world).spec.Replicas + 1 }),
        () => world.addNode(),
        () => world.electLeader(),
      ]) {
        await change();
        await world.run(3000);
        const { isSettled, problems, desired } = statusOf(world);
        assert.deepEqual([placementOf(world), isSettled, problems, desired], ["", true, [], 0]);
      }
    };
    await disturb();
    await nextHour(world);
    assert.equal(world.running.length, Mode === "global-job" ? 3 : 2);
    await complete(world);
    await disturb();
    await nextHour(world);
    await world.fail(world.running[0] ?? assert.fail());
    await complete(world);
    const { version } = statusOf(world);
    await world.put({});
    assert.equal(statusOf(world).version, version, "deploying a failed job again is not a change");
    await disturb();
    assert.equal(historyOf(world), "09:00 completed, 10:00 failed");
  });

test("a deploy lets the current run finish, and applies to the next one", async () => {
  const world = await hourlyJob();
  await nextHour(world);
  await world.put({ Container: { Command: { Args: ["new"] } } });
  await world.run(3000);
  assert.deepEqual(world.running[0]?.container.Command.Args, ["httpd"]);
  await complete(world);
  await nextHour(world);
  assert.deepEqual(world.running[0]?.container.Command.Args, ["new"]);
});

for (const [Restart, attempts] of [
  [{}, 1],
  [{ Condition: "on-failure" }, 3],
  [{ MaxAttempts: 1 }, 2],
] as const)
  test(`a run with restart policy ${JSON.stringify(Restart)} fails after ${attempts} attempts`, async () => {
    const world = await hourlyJob({ Restart: { ...Restart, Delay: 0 } });
    world.fault = () => "exited with code 3";
    await nextHour(world);
    await world.run(10_000);
    assert.equal(world.services.tasks().length, attempts);
    world.fault = () => undefined;
    await nextHour(world);
    assert.match(
      findingsOf(world),
      /^problem: the run of 2027-01-15 09:00:00 UTC failed: task web.1.* code 3$/,
    );
    await complete(world);
    assert.deepEqual([findingsOf(world), runsOf(world).LastSuccess], ["", "2027-01-15T10:00:00.000Z"]);
  });

test("skips runs while the previous one is in progress, even if its node is silent", async () => {
  const world = await hourlyJob();
  for (let runs = 0; runs < 2; runs++) await nextHour(world);
  world.statuses.set(nodeAt(world, 1).id, { ...nodeStatus("removed"), state: "disconnected" });
  await nextHour(world);
  assert.equal(world.services.tasks().length, 1);
  assert.match(findingsOf(world), /^warning: 2 runs from .* 10:00:00 UTC were skipped/);
  world.statuses.clear();
  await complete(world);
  assert.deepEqual([historyOf(world), placementOf(world)], ["10:00 skipped 2, 09:00 completed", ""]);
});

test("makes up no missed run, but starts one that is less than a minute late", async () => {
  const world = await hourlyJob();
  world.now += 2 * hour;
  await nextHour(world, minute);
  assert.deepEqual([historyOf(world), placementOf(world)], ["09:00 missed 3", ""]);
  assert.match(findingsOf(world), /^problem: 3 runs from .* were missed: no manager/);
  world.now += hour;
  await nextHour(world, minute - 1000);
  await complete(world);
  assert.equal(historyOf(world), "09:00 missed 3, 12:00 missed, 13:00 completed");
});

test("a run that no node can take is missed, and doesn't start later", async () => {
  const world = await hourlyJob({ Constraints: ["node.hostname==host2"] });
  world.silent.add(nodeAt(world, 2).id);
  await nextHour(world);
  await world.run(minute);
  assert.match(findingsOf(world), /was missed: task web.1.* could not start: .* host2 is down/);
  world.silent.clear();
  await world.run(5000);
  assert.equal(placementOf(world), "");
  world.silent.add(nodeAt(world, 2).id);
  await nextHour(world);
  world.silent.clear();
  await world.run(5000);
  assert.equal(placementOf(world), "web.1@2", "the node was back in time");
});

test("warns ahead of time if no node could take a run", async () => {
  const world = await hourlyJob({ Constraints: ["node.hostname==typo"] });
  assert.match(findingsOf(world), /^warning: the job will miss its next run, because no node satisfies/);
  assert.match(findingsOf(world), /will miss its next run/);
});

test("a run on a node that is down fails, and the next one starts elsewhere", async () => {
  const world = await hourlyJob();
  await nextHour(world);
  world.silent.add(nodeAt(world, 1).id);
  await world.run(10_000);
  assert.deepEqual([historyOf(world), placementOf(world)], ["09:00 failed", ""]);
  assert.match(findingsOf(world), /node host1 is down/);
  await nextHour(world);
  assert.equal(placementOf(world), "web.1@2");
});

test("a failed run that comes back with its node is not overlapped", async () => {
  const world = await hourlyJob();
  await nextHour(world);
  world.silent.add(nodeAt(world, 1).id);
  await world.run(10_000);
  world.silent.clear();
  await world.run(3000);
  await nextHour(world);
  assert.deepEqual([historyOf(world), world.services.tasks().length], ["09:00 failed, 10:00 skipped", 1]);
});

test("with manual failover, a run lasts until its node is back or removed", async () => {
  const world = await hourlyJob({ Failover: "manual" });
  const { id } = nodeAt(world, 1);
  await nextHour(world);
  world.silent.add(id);
  await nextHour(world);
  assert.deepEqual([historyOf(world), placementOf(world)], ["10:00 skipped", ""]);
  await world.store.transact((transaction) => nodeTable.delete(transaction, id));
  await nextHour(world);
  assert.deepEqual([historyOf(world), placementOf(world)], ["10:00 skipped, 09:00 failed", "web.1@2"]);
});

test("a clock that goes back repeats no run, and is reported", async () => {
  const world = await hourlyJob();
  for (let runs = 0; runs < 3; runs++) {
    await nextHour(world);
    await complete(world);
  }
  world.clockOffset = -2.5 * hour;
  await world.run(1000);
  assert.match(findingsOf(world), /clock is behind .* until 2027-01-15 12:00:00 UTC/);
  world.clockOffset = -3 * hour;
  for (let runs = 0; runs < 3; runs++) await nextHour(world);
  assert.equal(placementOf(world), "");
  await nextHour(world);
  assert.equal(runsOf(world).Active?.Time, "2027-01-15T12:00:00.000Z");
});

test("a clock that was years ahead doesn't stop the job once it is corrected", async () => {
  const world = await hourlyJob();
  world.clockOffset = 3650 * day;
  await nextHour(world);
  await complete(world);
  world.clockOffset = 0;
  await world.run(1000);
  await nextHour(world);
  assert.deepEqual([runsOf(world).Active?.Time, findingsOf(world)], ["2027-01-15T10:00:00.000Z", ""]);
});

test("trigger runs an idle job, and restart replaces a run", async () => {
  const world = await hourlyJob();
  await world.services.trigger("web");
  await assert.rejects(world.services.trigger("web"), { code: "JOB_RUNNING" });
  await world.run(3000);
  const [first] = world.running;
  await world.services.restart("web");
  await world.run(3000);
  assert.deepEqual([world.running.length, world.running[0]?.id === first?.id], [1, false]);
  await complete(world);
  assert.equal(historyOf(world), "08:00 canceled, 08:00 completed");
  assert.equal(runsOf(world).Next, "2027-01-15T09:00:00.000Z");
});

test("scaling to 0 pauses a job", async () => {
  const world = await hourlyJob();
  await nextHour(world);
  await world.put({ Replicas: 0 });
  assert.equal(statusOf(world).isSettled, false, "the run has yet to stop");
  await world.run(3000);
  await nextHour(world);
  await nextHour(world, 2 * minute);
  await assert.rejects(world.services.trigger("web"), /is paused/);
  await assert.rejects(world.services.restart("web"), /is paused/);
  assert.deepEqual([runsOf(world).Next, findingsOf(world)], [undefined, ""]);
  await world.put({ Replicas: 1 });
  await world.run(3000);
  assert.deepEqual([historyOf(world), placementOf(world), findingsOf(world)], ["09:00 canceled", "", ""]);
});

test("a canceled run doesn't hide an earlier failure", async () => {
  const world = await hourlyJob();
  await nextHour(world);
  await world.fail(world.running[0] ?? assert.fail());
  await nextHour(world);
  await world.services.restart("web");
  assert.match(findingsOf(world), /^problem: the run of .* 09:00:00 UTC failed/);
});

test("keeps the tasks of the last seven runs", async () => {
  const world = await hourlyJob();
  for (let runs = 0; runs < 10; runs++) {
    await nextHour(world);
    await complete(world);
  }
  await world.put({});
  assert.deepEqual([runsOf(world).History.length, runsOf(world).Totals.completed], [7, 10]);
  const versions = world.services.tasks().map(({ spec }) => spec.version);
  assert.deepEqual(
    versions.sort(),
    runsOf(world)
      .History.map(({ Id }) => Id)
      .sort(),
  );
});

test("only a job can have a schedule, and a service can become one and back", async () => {
  const world = await worldOf(1);
  await world.put({});
  await assert.rejects(world.put({ Schedule: "@daily" }), /only a job/);
  await assert.rejects(world.put({ Mode: "replicated-job", Schedule: "daily" }), /invalid schedule/);
  await assert.rejects(world.services.trigger("web"), /has no schedule/);
  await world.run(3000);
  await world.put({ Mode: "replicated-job", Schedule: "@hourly" });
  await world.run(3000);
  assert.equal(placementOf(world), "");
  for (let runs = 0; runs < 3; runs++) {
    await nextHour(world);
    await complete(world);
  }
  await world.put({ Mode: "replicated", Schedule: undefined });
  await world.run(10_000);
  assert.deepEqual([placementOf(world), statusOf(world).runs], ["web.1@1", undefined]);
});
