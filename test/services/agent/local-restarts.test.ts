import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { ServiceSpecInput } from "../../../src/api/index.ts";
import { fabricTable, settingsKey } from "../../../src/cluster/index.ts";
import { programOf } from "../../../src/containers/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { localTask } from "../../../src/services/agent/local-tasks.ts";
import { Services } from "../../../src/services/index.ts";
import type { TaskSpec } from "../../../src/services/model/records.ts";
import { storageTable } from "../../../src/services/storage/record.ts";
import { findTasks } from "../../../src/services/task-list.ts";
import { releaseVolume } from "../../../src/services/volumes/release-volume.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { AgentFixture, ids, type TaskFields, taskRecord } from "./agent-fixture.ts";

const Container = {
  Command: { Args: ["serve"], Mounts: [{ Type: "volume" as const, Source: "data", Target: "/data" }] },
  Networks: [{ Network: "front" }],
};

/** An agent that runs a task with a bound volume, and has just lost its manager. */
async function withoutManager(
  policy: Partial<TaskSpec["restart"]> = {},
  spec: Partial<ServiceSpecInput> = {},
  source = "data",
) {
  const fixture = await AgentFixture.create();
  const restart = { Condition: "any", Delay: 5, MaxAttempts: 0, ...policy } as const;
  const task = taskRecord({ spec: { restart, keepsVolumes: true } }, { Container, ...spec });
  const users = [{ service: "web", slot: 1, target: "/data" }];
  const record = { source, node: { id: ids.node, hostname: "own" }, state: "current", users, changed: 0 };
  const bind = (fields: object | null) =>
    fixture.put(storageTable, `${ids.node}/${source}`, fields && { ...record, ...fields });
  await bind({});
  await fixture.putTask(task);
  fixture.agent.start();
  await fixture.after(10_000);
  fixture.faults.manager = new WeftError("MANAGER_UNREACHABLE", "no manager");
  const container = fixture.containers.get(task.id) ?? assert.fail();

  /** Returns how many seconds the agent took to restart the container, if it did within ten minutes. */
  const untilRestart = async () => {
    for (let seconds = 1; seconds <= 600; seconds++)
      if ((await fixture.after(1000)).some((event) => event.endsWith("restart"))) return seconds;
    return undefined;
  };
  const crash = (code = 1) => {
    container.exit(code);
    return untilRestart();
  };
  const change = (fields: TaskFields) => fixture.putTask(localTask(fixture.records, task.id) ?? task, fields);
  const managerReturns = async () => {
    fixture.faults.manager = undefined;
    return (await fixture.after(3000)).map((event) => event.replace(/^\d+ /, ""));
  };
  return { fixture, task, container, bind, change, crash, untilRestart, managerReturns };
}

type Outage = Awaited<ReturnType<typeof withoutManager>>;

test("restarts with backoff up to the maximum attempts, and then reports the failure", async () => {
  const { crash, managerReturns } = await withoutManager({ MaxAttempts: 3 });
  assert.deepEqual([await crash(), await crash(), await crash(), await crash()], [5, 10, 20, undefined]);
  assert.deepEqual(await managerReturns(), ["failed: exited with code 1"]);
});

test("restarts a task whose only storage is its slot's anonymous volume", async () => {
  const Command = { Args: ["serve"], Mounts: [{ Type: "volume", Target: "/data" }] };
  const { crash } = await withoutManager({}, { Container: { ...Container, Command } }, "web.anonymous.data");
  assert.equal(await crash(), 5);
});

test("resets the backoff after a long run", async () => {
  const { fixture, crash } = await withoutManager();
  assert.deepEqual([await crash(), await crash()], [5, 10]);
  await fixture.after(301_000);
  assert.equal(await crash(), 5);
});

for (const [Condition, code, expected] of [
  ["any", 0, 5],
  ["on-failure", 1, 5],
  ["on-failure", 0, undefined],
  ["none", 1, undefined],
] as const)
  test(`restart condition ${Condition} ${expected ? "restarts" : "ends"} a task that exits with ${code}`, async () => {
    assert.equal(await (await withoutManager({ Condition })).crash(code), expected);
  });

test("stops an unhealthy task, and gives it traffic only once it is healthy again", async () => {
  const { fixture, container, untilRestart } = await withoutManager(
    {},
    { Health: { Args: ["check"], Interval: 1, Retries: 2, StartPeriod: 60 } },
  );
  container.healthStatus = 1;
  assert.ok(await untilRestart());
  await fixture.after(20_000);
  assert.equal(container.backend?.weight, 0);
  container.healthStatus = 0;
  await fixture.after(10_000);
  assert.ok(container.backend?.weight);
});

test("leaves the task to a manager that returns during the delay", async () => {
  const { fixture, container, managerReturns, untilRestart } = await withoutManager();
  container.exit(1);
  await fixture.after(1000);
  assert.deepEqual(await managerReturns(), ["failed: exited with code 1"]);
  assert.equal(await untilRestart(), undefined);
});

const obstacles: Readonly<Record<string, (outage: Outage) => unknown>> = {
  "it was told to stop": ({ change }) => change({ spec: { desiredState: "shutdown" } }),
  "a manager has recorded its end": ({ change }) => change({ status: { state: "failed" } }),
  "its volume was released": ({ bind }) => bind({ state: "released" }),
  "its volume has no record on this node": ({ bind }) => bind(null),
  "another node may have a newer copy": ({ bind }) => bind({ state: "disputed" }),
  "the cluster was just restored": async ({ fixture }) => {
    const { manager } = await ServiceFixture.create(1);
    const settings = fabricTable.get(manager.store, settingsKey);
    await fixture.put(fabricTable, settingsKey, { ...settings, restored: 1 });
  },
  "the node was removed": ({ fixture }) => {
    fixture.faults.manager = new WeftError("NODE_REMOVED", "removed");
  },
  "the host is shutting down": ({ fixture, change }) =>
    change({ status: { storage: ["local"] } }).then(() => void fixture.agent.stopWriters()),
};
for (const [obstacle, arise] of Object.entries(obstacles))
  test(`cancels a pending restart if ${obstacle}`, async () => {
    const outage = await withoutManager();
    outage.container.exit(1);
    await outage.fixture.after(1000);
    await arise(outage);
    assert.equal(await outage.untilRestart(), undefined);
  });

test("does not restart next to a second copy, and tries again once that has stopped", async () => {
  const { fixture, task, crash, untilRestart } = await withoutManager();
  fixture.volumes = [
    { Name: "data", Labels: {}, Options: {}, Engine: "weft", Driver: "local", Mountpoint: "" },
  ];
  fixture.writers = [
    { name: "old", program: programOf(task.container.Command), labels: {}, locations: ["data"] },
  ];
  assert.equal(await crash(), undefined);
  fixture.writers = [];
  assert.ok(await untilRestart());
});

test("does not restart on a copy that has moved away", async (t) => {
  const { fixture, crash, managerReturns } = await withoutManager({ MaxAttempts: 1 });
  const Mountpoint = join(temporaryDir(t), "_data");
  writeFileSync(`${Mountpoint}.moved`, "other");
  fixture.volumes = [{ Name: "data", Labels: {}, Options: {}, Engine: "weft", Driver: "local", Mountpoint }];
  assert.equal(await crash(), undefined);
  assert.match(String(await managerReturns()), /code 1, and failed to restart: volume data moved to other/);
});

test("marks the runtime's error as private when a restart fails", async () => {
  const { container, crash, managerReturns } = await withoutManager({ MaxAttempts: 1 });
  const handle = container.handle.bind(container);
  container.handle = (...args) => ({
    ...handle(...args),
    start: () => Promise.reject(new WeftError("LAUNCH", "bad option")),
  });
  await crash();
  assert.match(String(await managerReturns()), /failed to restart: runtime error: “bad option”/);
});

test("does not restart a task once it has tried to report its end", async () => {
  const { fixture, container, crash } = await withoutManager();
  fixture.faults.find = new Error("the engine is down");
  container.interrupt();
  await fixture.after(60_000); // the agent gives up, and its report may have arrived
  fixture.faults.find = undefined;
  await fixture.after(5000);
  assert.equal(await crash(), undefined);
});

/** A cluster whose service `db` runs on its last host. */
async function cluster(fields: Partial<ServiceSpecInput> = {}, managers = 1) {
  const fixture = await ServiceFixture.create(3, managers);
  await fixture.serve("db", { Container, Constraints: ["node.hostname==host3"], ...fields });
  const host = fixture.host(3);
  const [task = assert.fail()] = fixture.tasks().flat();
  const crash = async () => {
    host.containers.exit(task, 1);
    await fixture.pass(15);
  };
  const boot = async (number: number) => {
    await fixture.cluster.during(fixture.host(number).start());
    await fixture.pass(20);
  };
  return { fixture, host, task, crash, boot };
}

test("a restarted task gets traffic, keeps running when the manager returns, and lists its crash", async () => {
  const { fixture, host, task, crash, boot } = await cluster();
  const backends = fixture.backends(2);
  await fixture.host(1).powerOff();
  await crash();
  assert.deepEqual([fixture.tasks(), fixture.backends(2)], [[[], [], [task]], backends]);

  await boot(1);
  const listed = await findTasks(fixture.host(1).node, {});
  assert.deepEqual(
    listed.map(({ Id, State, Note }) => [Id, State, Note]),
    [[task, "running", "restarted once without a manager: exited with code 1"]],
  );
  assert.deepEqual(
    host.containers.history.map(({ event }) => event),
    ["start", "stop", "start"],
  );
});

test("a manager without quorum restarts its own task", async () => {
  const { fixture, task, crash } = await cluster({}, 3);
  for (const number of [1, 2]) await fixture.host(number).powerOff();
  await crash();
  assert.deepEqual(fixture.tasks(), [[], [], [task]]);
});

test("restarts a task that crashed while the daemon was down, and counts attempts across daemons", async () => {
  const { fixture, host, crash, boot } = await cluster({ Restart: { MaxAttempts: 1 } });
  await fixture.host(1).powerOff();
  for (const running of [1, 0]) {
    await host.kill();
    await crash();
    await boot(3);
    assert.deepEqual(fixture.counts(), [0, 0, running]);
  }
});

test("follows a restart policy that changed while the task was running", async () => {
  const { fixture, task, crash } = await cluster({ Restart: { Condition: "none" } });
  const services = Services.of(fixture.manager);
  const { spec, version } = services.find("db");
  await fixture.cluster.during(
    services.update("db", { ...spec, Restart: { ...spec.Restart, Condition: "any" } }, version),
  );
  await fixture.pass(2);
  await fixture.host(1).powerOff();
  await crash();
  assert.deepEqual(fixture.tasks(), [[], [], [task]]);
});

for (const [what, fields] of [
  ["a job", { Mode: "replicated-job", Restart: { Condition: "on-failure" } }],
  ["a stateless task", { Container: { Command: { Args: ["serve"] } } }],
] satisfies [string, Partial<ServiceSpecInput>][])
  test(`leaves ${what} to the managers`, async () => {
    const { fixture, crash } = await cluster(fields);
    await fixture.host(1).powerOff();
    await crash();
    assert.deepEqual(fixture.counts(), [0, 0, 0]);
  });

test("waits for a manager after a reboot", async () => {
  const { fixture, host, boot } = await cluster();
  await fixture.host(1).powerOff();
  await host.powerOff();
  await boot(3);
  assert.deepEqual(fixture.counts(), [0, 0, 0]);
  await boot(1);
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("a new daemon does not restart a task whose end the manager recorded without the node learning it", async (t) => {
  const { fixture, host, task, crash, boot } = await cluster();
  t.mock.method(host.node.records, "apply", async () => false);
  await crash();
  assert.equal(localTask(host.node.records, task)?.status.state, "running");
  await fixture.host(1).powerOff();
  await host.kill();
  await boot(3);
  assert.deepEqual(fixture.counts(), [0, 0, 0]);
});

test("a partitioned node's task is not replaced, and gets no traffic once its volume is released", async () => {
  const { fixture, host, task, crash } = await cluster();
  const services = Services.of(fixture.manager);
  const { spec, version } = services.find("db");
  for (const number of [1, 2]) fixture.cluster.cut(host, fixture.host(number));
  await crash();
  await fixture.cluster.during(services.update("db", { ...spec, Constraints: [] }, version));
  await fixture.pass(30);
  assert.deepEqual(fixture.tasks(), [[], [], [task]]);

  await fixture.cluster.during(releaseVolume(fixture.host(1).node, "data", { force: true }));
  await fixture.pass(10);
  fixture.cluster.heal();
  fixture.cluster.block(host); // only gossip gets through
  await crash();
  for (const number of [1, 2]) assert.ok(!fixture.backends(number).join().includes(host.address));
  fixture.cluster.heal();
  await fixture.pass(20);
  assert.deepEqual([fixture.tasks().flat().length, host.containers.running()], [1, []]);
});
