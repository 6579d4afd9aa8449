import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { nodeTable } from "../../../src/cluster/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { ttlSeconds } from "../../../src/network/dns/index.ts";
import { executorFor, volumesOfTasks } from "../../../src/services/agent/executor.ts";
import type { FilledTask } from "../../../src/services/model/placeholders.ts";
import { nodeRecord } from "../../cluster/manager/node-fixture.ts";
import { AgentFixture, ids, type TaskFields, taskRecord } from "./agent-fixture.ts";

const unreachable = new WeftError("MANAGER_UNREACHABLE", "no manager responds");
const Health = { Args: ["check"], Interval: 2, Retries: 2 };

async function started(task = taskRecord(), prepare = (_fixture: AgentFixture) => {}, service = {}) {
  const fixture = await AgentFixture.create(service);
  await fixture.putTask(task);
  prepare(fixture);
  fixture.agent.start();
  const container = () => fixture.containers.get(task.id) ?? assert.fail("the task has no container");
  return { fixture, task, container };
}

/** The agent may skip intermediate status reports, so tests can rely only on the last one. */
const lastOf = (events: readonly string[]) => events.at(-1);

test("takes a task through its lifecycle: start, serve, drain, stop and remove", async () => {
  const { fixture, task } = await started();
  const events = await fixture.after(10_000);
  assert.deepEqual(
    [events[0], events.filter((line) => /start$|weight/.test(line)), lastOf(events)],
    ["0 preparing", ["0 start", "0 weight 1"], "0 running"],
  );
  await fixture.putTask(task, { status: { state: "running" }, spec: { desiredState: "shutdown" } });
  assert.deepEqual(await fixture.after(10_000), ["10000 weight 0", "12000 stop", "12000 shutdown"]);
  await fixture.putTask(task, null);
  assert.deepEqual(await fixture.after(0), ["20000 remove"]);
});

test("a report that the manager rejects doesn't hold up those of other tasks", async () => {
  const { fixture } = await started();
  const rejected = taskRecord({ name: "web.2" });
  fixture.rejectedTask = rejected.id;
  await fixture.putTask(rejected);
  await fixture.after(10_000);
  const [other] = fixture.started;
  fixture.containers.get(other.id).exit(3);
  assert.match((await fixture.after(2000)).join(), /failed: exited with code 3/);

  fixture.rejectedTask = undefined;
  assert.match((await fixture.after(2000)).join(), /running/);
});

test("extends the drain period by the DNS TTL for a service without a VIP", async () => {
  const { fixture, task } = await started(taskRecord(), () => {}, { vips: [] });
  await fixture.after(0);
  await fixture.putTask(task, { status: { state: "running" }, spec: { desiredState: "shutdown" } });
  assert.equal(lastOf(await fixture.after(1_000_000)), `${2000 + ttlSeconds * 1000} shutdown`);
});

for (const [status, report] of [
  [0, "complete: exited with code 0"],
  [3, "failed: exited with code 3"],
  [137, "failed: exited with code 137 (killed, possibly out of memory)"],
  [null, "failed: stopped without an exit code, possibly because the node rebooted"],
] as const)
  test(`reports exit code ${status} and keeps the container for its logs`, async () => {
    const { fixture, container } = await started();
    await fixture.after(0);
    container().exit(status);
    assert.deepEqual(await fixture.after(60_000), [`0 ${report}`]);
  });

test("a failed task reports an out-of-memory kill", async () => {
  const { fixture, container } = await started();
  await fixture.after(0);
  container().isOomKilled = true;
  container().exit(137);
  assert.deepEqual(await fixture.after(0), ["0 failed: exited with code 137 (out of memory)"]);
});

test("reattaches to a running task's container after a daemon restart", async () => {
  const task = taskRecord({ status: { state: "running" } }, { Health });
  const { fixture } = await started(task, (one) => {
    one.addContainer(task.id).isConnected = false;
  });
  assert.deepEqual(await fixture.after(60_000), ["0 weight 1"]);
});

test("does not start a second container if the daemon crashed during task startup", async () => {
  const task = taskRecord({ status: { state: "preparing" } });
  const { fixture } = await started(task, (one) => void one.addContainer(task.id));
  const events = await fixture.after(0);
  assert.deepEqual([events.includes("0 start"), lastOf(events)], [false, "0 running"]);
});

test("marks a task as failed if its container was removed externally", async () => {
  const { fixture } = await started(taskRecord({ status: { state: "running" } }));
  await fixture.putTask(taskRecord({ status: { state: "failed" } }));
  assert.deepEqual(await fixture.after(0), ["0 failed: container was removed externally"]);
});

test("tells the manager when a task that was presumed lost is still running", async () => {
  const task = taskRecord({ status: { state: "orphaned" } });
  const { fixture } = await started(task, (one) => void one.addContainer(task.id));
  assert.deepEqual(await fixture.after(60_000), ["0 weight 1", "0 running"]);
});

test("removes a leftover container that belongs to no known task", async () => {
  const fixture = await AgentFixture.create();
  fixture.addContainer("any text");
  fixture.agent.start();
  assert.deepEqual(await fixture.after(0), ["0 stop", "0 remove"]);
});

test("routes traffic to a task only while it is healthy", async () => {
  const { fixture, container } = await started(taskRecord({}, { Health }), (one) => {
    one.onStart = async (created) => {
      created.healthStatus = 1;
    };
  });
  assert.deepEqual((await fixture.after(1200)).slice(-2).sort(), ["0 peer", "0 starting"]);
  container().healthStatus = 0;
  assert.deepEqual(await fixture.after(1000), ["1250 weight 1", "1250 running"]);
  container().healthStatus = 7;
  assert.deepEqual(await fixture.after(60_000), [
    "5250 weight 0",
    "7250 stop",
    "7250 failed: unhealthy: health check exited with code 7",
  ]);
});

test("sends no traffic to a task that never becomes ready", async () => {
  for (const [fault, end] of [
    [
      { healthStatus: 1 },
      "4062.5 failed: unhealthy: health check exited with code 1. It was never healthy. If it needs more time to start, raise start_period (--health-start-period)",
    ],
    [
      { isConnected: false },
      "30000 failed: timed out waiting for the engine to connect the container to its weft networks",
    ],
  ] as const) {
    const { fixture } = await started(taskRecord({}, { Health }), (one) => {
      one.onStart = async (created) => void Object.assign(created, fault);
    });
    const events = await fixture.after(60_000);
    assert.deepEqual([events.filter((line) => line.includes("weight")), lastOf(events)], [[], end]);
  }
});

test("updates a task's load balancer weight when the node's weight label changes", async () => {
  const { fixture } = await started();
  await fixture.after(0);
  await fixture.put(nodeTable, ids.node, nodeRecord(ids.node, { labels: { "weft.weight": "5" } }));
  assert.deepEqual(await fixture.after(0), ["0 weight 5"]);
});

for (const step of ["start", "catchUp"] as const)
  test(`rejects the task with a truncated error message when ${step} fails`, async () => {
    const { fixture } = await started(taskRecord(), (one) => {
      one.faults[step] = new Error("x".repeat(600));
    });
    assert.equal(lastOf(await fixture.after(60_000)), `0 rejected: ${"x".repeat(500)}`);
  });

test("marks the runtime's error as private when it rejects a task", async () => {
  const { fixture } = await started(taskRecord(), (one) => {
    one.faults.start = new WeftError("COMMAND_NOT_FOUND", "app --password");
  });
  assert.equal(lastOf(await fixture.after(60_000)), "0 rejected: command not found: “app --password”");
});

test("marks the engine's error as private when it gives up on a task", async () => {
  const { fixture, task } = await started();
  await fixture.after(10_000);
  fixture.faults.find = new WeftError("ENGINE", "bad option");
  fixture.containers.get(task.id).interrupt();
  assert.match((await fixture.after(120_000)).join(), /failed: engine error: “bad option”/);
});

test("keeps trying to start a task while no manager is reachable", async () => {
  const { fixture } = await started(taskRecord(), (one) => {
    one.faults.start = unreachable;
  });
  assert.deepEqual(await fixture.after(100_000), ["0 preparing"]);
  assert.deepEqual(fixture.jobs.failing(), [
    { component: "services", name: "task web.1", error: unreachable },
  ]);
  delete fixture.faults.start;
  assert.equal(lastOf(await fixture.after(2000)), "100500 running");
  await fixture.after(20_000);
  assert.deepEqual(fixture.jobs.failing(), []);
});

test("gives up starting a task after 20 disk-full errors", async () => {
  const { fixture } = await started(taskRecord(), (one) => {
    one.faults.start = new WeftError("DISK_FULL", "no room");
  });
  // The second report confirms that no container is running.
  assert.deepEqual(await fixture.after(60_000), [
    "0 preparing",
    "27000 failed: no room",
    "28500 failed: no room",
  ]);
});

test("resends a task's status until the manager has recorded it", async () => {
  const { fixture, task } = await started(taskRecord(), (one) => {
    one.faults.manager = unreachable;
  });
  assert.deepEqual(await fixture.after(10_000), ["0 start", "0 weight 1"]);
  delete fixture.faults.manager;
  assert.deepEqual(await fixture.after(10_000), ["10500 running"]);
  await fixture.putTask(task);
  assert.deepEqual(await fixture.after(0), ["20000 running"]);
});

test("starts at most 8 tasks concurrently", async () => {
  const fixture = await AgentFixture.create();
  for (let i = 0; i < 50; i++) await fixture.putTask(taskRecord());
  fixture.onStart = () => fixture.clock.sleep(1000);
  fixture.agent.start();
  const count = (events: readonly string[], end: string) =>
    events.filter((line) => line.endsWith(end)).length;
  const first = await fixture.after(500);
  assert.deepEqual([count(first, " start"), count(first, " preparing")], [8, 50]);
  assert.equal(count(await fixture.after(10_000), " running"), 50);
});

test("leaves tasks running when the daemon stops", async () => {
  const { fixture, task } = await started();
  await fixture.after(0);
  fixture.agent.close();
  await fixture.putTask(task, { spec: { desiredState: "shutdown" } });
  assert.deepEqual([await fixture.after(60_000), fixture.jobs.failing()], [[], []]);
});

test("a running task survives repeated short engine outages", async () => {
  const task = taskRecord({ status: { state: "running" } });
  const { fixture, container } = await started(task, (one) => void one.addContainer(task.id));
  await fixture.after(0);
  for (let outage = 0; outage < 10; outage++) {
    fixture.faults.find = new Error("socket hang up");
    container().interrupt();
    await fixture.after(5000);
    assert.equal(fixture.jobs.failing().length, 1);
    delete fixture.faults.find;
    assert.match((await fixture.after(30_000)).join(), /^\d+ weight 1$/);
  }
});

test("a task's secret files exist only for the lifetime of the task", async () => {
  const fixture = await AgentFixture.create();
  const secrets = [{ secret: ids.service, target: "/run/secrets/key", uid: 0, gid: 0, mode: 0o444 }];
  const [task, other] = [taskRecord({ secrets }), taskRecord()];
  fixture.secretFiles.set("forgotten", []);
  for (const one of [task, other]) await fixture.putTask(one);
  fixture.agent.start();
  await fixture.after(0);
  assert.deepEqual(Object.fromEntries(fixture.secretFiles), { [task.id]: ["password"], [other.id]: [] });
  const mountsOf = ({ id }: FilledTask) =>
    fixture.started.find((one) => one.id === id)?.container.Command.Mounts.map(({ Target }) => Target);
  assert.deepEqual([task, other].map(mountsOf), [["/run/secrets/key"], []]);
  fixture.containers.get(task.id)?.exit(1);
  await fixture.after(10_000);
  assert.deepEqual([...fixture.secretFiles.keys()], [other.id]);
});

test("runs new image-based tasks on Docker or Podman when one is configured", async () => {
  for (const [Command, isAdded, isStarted, expected] of [
    [{ Image: "box" }, true, false, "engine"],
    [{ Image: "box" }, false, false, "runtime"],
    [{ Image: "box" }, true, true, "runtime"],
    [{ Args: ["serve"], Rootfs: "/" }, true, false, "runtime"],
  ] satisfies [object, boolean, boolean, string][]) {
    const unused = {
      tasks: assert.fail,
      volumes: assert.fail,
      usersOf: assert.fail,
      prepareVolume: () => assert.fail(),
      pull: assert.fail,
      imageConfig: assert.fail,
      unusedImages: assert.fail,
      find: assert.fail,
      start: () => assert.fail(),
      startAttached: () => assert.fail(),
    };
    const executors = { runtime: { ...unused, has: () => isStarted }, engine: { ...unused, isAdded } };
    const chosen = executorFor(executors, taskRecord({}, { Container: { Command } }));
    assert.equal(chosen === executors.engine ? "engine" : "runtime", expected);
  }
});

test("a hung image pull does not block other pulls or task shutdown", async () => {
  const fixture = await AgentFixture.create();
  const withImage = (Image: string, fields: TaskFields = {}) =>
    taskRecord(fields, { Container: { Command: { Image }, Networks: [{ Network: "front" }] } });
  const pulls: string[] = [];
  fixture.onPull = async (image, login, signal) => {
    pulls.push(`${image} ${login?.Username}`);
    if (image === "slow") await once(signal, "abort");
  };
  const waiting = Array.from({ length: 20 }, () => withImage("slow"));
  const quick = withImage("quick", { spec: { hasLogin: true } });
  for (const task of [...waiting, quick]) await fixture.putTask(task);
  fixture.agent.start();
  await fixture.after(0);
  const late = withImage("slow");
  await fixture.putTask(late);
  await fixture.after(1000);
  assert.deepEqual(
    [pulls.sort(), fixture.started.map(({ id }) => id)],
    [["quick ann", "slow undefined"], [quick.id]],
  );
  await fixture.putTask(late, { spec: { desiredState: "shutdown" } });
  assert.equal(lastOf(await fixture.after(0)), "1000 shutdown");
});

test("the list of volumes used by tasks excludes anonymous volumes, NFS volumes and bind mounts", async () => {
  const fixture = await AgentFixture.create();
  const volume = (Source: string, Options = {}) =>
    ({ Type: "volume", Source, Target: `/${Source}x`, Volume: { Options } }) as const;
  const Mounts = [
    volume("data"),
    volume(""),
    volume("nfs", { device: ":/a" }),
    { Type: "bind", Source: "/a", Target: "/a" } as const,
  ];
  for (const Command of [
    { Image: "box", Mounts },
    { Image: "box", Mounts },
    { Args: ["serve"], Mounts: [volume("own")] },
  ])
    await fixture.putTask(taskRecord({}, { Container: { Command } }));
  const replaced = taskRecord({}, { Container: { Command: { Image: "box", Mounts: [volume("moved")] } } });
  await fixture.putTask({ ...replaced, spec: { ...replaced.spec, desiredState: "shutdown" } });
  assert.deepEqual(volumesOfTasks(fixture.records), ["data"]);
});

test("runs a one-off task only while its client is attached", async () => {
  const { fixture, task } = await started(taskRecord({ spec: { isOneOff: true, isHeld: true } }));
  await fixture.after(1000);
  await fixture.putTask(task, { status: { state: "ready" }, spec: { isHeld: undefined } });
  assert.deepEqual(await fixture.after(1000), ["1000 starting"]);
  const session = fixture.agent.sessions.get(task.id) ?? assert.fail();
  const request = { Size: { columns: 80, rows: 24 } };
  await session.attach(request);
  await assert.rejects(session.attach(request), { code: "TASK_NOT_RUNNING" });
  assert.deepEqual(await fixture.after(100_000), ["2000 start", "2000 running"]);
  session.close();
  assert.deepEqual(await fixture.after(1000), ["102000 stop", "102000 shutdown"]);
});

test("stops a one-off task after a daemon restart", async () => {
  const task = taskRecord({ spec: { isOneOff: true }, status: { state: "running" } });
  const { fixture } = await started(task, (one) => void one.addContainer(task.id));
  assert.deepEqual(await fixture.after(1000), ["0 stop", "0 shutdown"]);
});

test("fails a task whose rules the kernel rejects, without ever reporting it as running", async () => {
  const task = taskRecord({ status: { state: "starting" } });
  const { fixture } = await started(task, (one) => {
    one.addContainer(task.id).backendError = new WeftError("KERNEL", "EOPNOTSUPP");
  });
  const events = (await fixture.after(60_000)).join();
  assert.match(events, /stop.*failed: cannot load the task's load-balancing rules: EOPNOTSUPP/);
  assert.doesNotMatch(events, /running|weight/);
});

test("keeps an unhealthy task on a full disk, unless another node can run its replacement", async () => {
  for (const isKept of [true, false]) {
    const { fixture, container } = await started(taskRecord({}, { Health }));
    await fixture.after(1000);
    fixture.canMoveTasks = !isKept;
    fixture.isDiskFull = true;
    container().healthStatus = 1;
    await fixture.after(60_000);
    assert.equal(container().status === undefined, isKept);
    assert.equal(
      fixture.jobs.failing().some(({ error }) => error.code === "DISK_FULL"),
      isKept,
    );
    fixture.isDiskFull = false;
    await fixture.after(60_000);
    assert.deepEqual([container().status, fixture.jobs.failing()], [143, []]);
  }
});
