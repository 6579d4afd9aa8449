import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { nodeTable } from "../../../src/cluster/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { ttlSeconds } from "../../../src/dns/index.ts";
import { executorFor, volumesOfTasks } from "../../../src/services/agent/executor.ts";
import type { FilledTask } from "../../../src/services/placeholders.ts";
import { nodeRecord } from "../../cluster/manager/node-fixture.ts";
import { AgentScene, ids, type TaskFields, taskRecord } from "./agent-scene.ts";

const away = new WeftError("MANAGER_UNREACHABLE", "no manager answers");
const Health = { Args: ["check"], Interval: 2, Retries: 2 };

/** Starts an agent with one task. */
async function started(task = taskRecord(), prepare = (_scene: AgentScene) => {}, service = {}) {
  const scene = await AgentScene.create(service);
  await scene.putTask(task);
  prepare(scene);
  scene.agent.start();
  const container = () => scene.containers.get(task.id) ?? assert.fail("the task has no container");
  return { scene, task, container };
}

/** Reports made during an RPC are coalesced, so only the last one is guaranteed to be sent. */
const lastOf = (story: readonly string[]) => story.at(-1);

test("starts a task, routes traffic to it, drains it before stopping and removes it when deleted", async () => {
  const { scene, task } = await started();
  const story = await scene.after(10_000);
  assert.deepEqual(
    [story[0], story.filter((line) => /start$|weight/.test(line)), lastOf(story)],
    ["0 preparing", ["0 start", "0 weight 1"], "0 running"],
  );
  await scene.putTask(task, { status: { state: "running" }, spec: { desiredState: "shutdown" } });
  assert.deepEqual(await scene.after(10_000), ["10000 weight 0", "12000 stop", "12000 shutdown"]);
  await scene.putTask(task, null);
  assert.deepEqual(await scene.after(0), ["20000 remove"]);
});

test("extends the drain period by the DNS TTL for a service without a VIP", async () => {
  const { scene, task } = await started(taskRecord(), () => {}, { vips: [] });
  await scene.after(0);
  await scene.putTask(task, { status: { state: "running" }, spec: { desiredState: "shutdown" } });
  assert.equal(lastOf(await scene.after(1_000_000)), `${2000 + ttlSeconds * 1000} shutdown`);
});

for (const [status, report] of [
  [0, "complete: exited with code 0"],
  [3, "failed: exited with code 3"],
  [137, "failed: exited with code 137 (killed, possibly out of memory)"],
  [null, "failed: stopped without an exit code, possibly because the node rebooted"],
] as const)
  test(`reports exit code ${status} and keeps the container for its logs`, async () => {
    const { scene, container } = await started();
    await scene.after(0);
    container().exit(status);
    assert.deepEqual(await scene.after(60_000), [`0 ${report}`]);
  });

test("a failed task reports an out-of-memory kill", async () => {
  const { scene, container } = await started();
  await scene.after(0);
  container().isOomKilled = true;
  container().exit(137);
  assert.deepEqual(await scene.after(0), ["0 failed: exited with code 137 (out of memory)"]);
});

test("adopts a running task after a daemon restart without restarting or re-reporting it", async () => {
  const task = taskRecord({ status: { state: "running" } }, { Health });
  const { scene } = await started(task, (one) => {
    one.addContainer(task.id).isConnected = false;
  });
  assert.deepEqual(await scene.after(60_000), ["0 weight 1"]);
});

test("reuses a container that was started but not reported before a daemon crash", async () => {
  const task = taskRecord({ status: { state: "preparing" } });
  const { scene } = await started(task, (one) => void one.addContainer(task.id));
  const story = await scene.after(0);
  assert.deepEqual([story.includes("0 start"), lastOf(story)], [false, "0 running"]);
});

test("fails a task whose container is missing, and never starts a finished task", async () => {
  const { scene } = await started(taskRecord({ status: { state: "running" } }));
  await scene.putTask(taskRecord({ status: { state: "failed" } }));
  assert.deepEqual(await scene.after(0), ["0 failed: somebody removed its container"]);
});

test("reports a still-running orphaned task exactly once", async () => {
  const task = taskRecord({ status: { state: "orphaned" } });
  const { scene } = await started(task, (one) => void one.addContainer(task.id));
  assert.deepEqual(await scene.after(60_000), ["0 weight 1", "0 running"]);
});

test("stops and removes a container with no task record, even if its label is malformed", async () => {
  const scene = await AgentScene.create();
  scene.addContainer("any text");
  scene.agent.start();
  assert.deepEqual(await scene.after(0), ["0 stop", "0 remove"]);
});

test("routes traffic to a task only while it is healthy", async () => {
  const { scene, container } = await started(taskRecord({}, { Health }), (one) => {
    one.onStart = async (created) => {
      created.healthStatus = 1;
    };
  });
  assert.deepEqual((await scene.after(1200)).slice(-2).sort(), ["0 peer", "0 starting"]);
  container().healthStatus = 0;
  assert.deepEqual(await scene.after(1000), ["1250 weight 1", "1250 running"]);
  container().healthStatus = 7;
  assert.deepEqual(await scene.after(60_000), [
    "5250 weight 0",
    "7250 stop",
    "7250 failed: unhealthy: health check exited with code 7",
  ]);
});

test("fails a task that never becomes healthy or connected, without routing traffic to it", async () => {
  for (const [fault, end] of [
    [{ healthStatus: 1 }, "4062.5 failed: unhealthy: health check exited with code 1"],
    [{ isConnected: false }, "30000 failed: its engine has not connected it to weft's networks"],
  ] as const) {
    const { scene } = await started(taskRecord({}, { Health }), (one) => {
      one.onStart = async (created) => void Object.assign(created, fault);
    });
    const story = await scene.after(60_000);
    assert.deepEqual([story.filter((line) => line.includes("weight")), lastOf(story)], [[], end]);
  }
});

test("updates the backend weight when the node weight changes", async () => {
  const { scene } = await started();
  await scene.after(0);
  await scene.put(nodeTable, ids.node, nodeRecord(ids.node, { labels: { "weft.weight": "5" } }));
  assert.deepEqual(await scene.after(0), ["0 weight 5"]);
});

for (const step of ["start", "catchUp"] as const)
  test(`rejects the task with a truncated error message when ${step} fails`, async () => {
    const { scene } = await started(taskRecord(), (one) => {
      one.faults[step] = new Error("x".repeat(600));
    });
    assert.equal(lastOf(await scene.after(60_000)), `0 rejected: ${"x".repeat(500)}`);
  });

test("retries a task indefinitely while no manager is reachable, and lists it as failing until it runs", async () => {
  const { scene } = await started(taskRecord(), (one) => {
    one.faults.start = away;
  });
  assert.deepEqual(await scene.after(100_000), ["0 preparing"]);
  assert.deepEqual(scene.jobs.failing(), [{ component: "services", name: "task web.1", error: away }]);
  delete scene.faults.start;
  assert.equal(lastOf(await scene.after(2000)), "100500 running");
  await scene.after(20_000);
  assert.deepEqual(scene.jobs.failing(), []);
});

test("retries on a full disk and fails the task after 20 errors", async () => {
  const { scene } = await started(taskRecord(), (one) => {
    one.faults.start = new WeftError("DISK_FULL", "no room");
  });
  // The second report confirms that no container is running.
  assert.deepEqual(await scene.after(60_000), [
    "0 preparing",
    "27000 failed: no room",
    "28500 failed: no room",
  ]);
});

test("retries a report until a manager is reachable, and resends it after a manager restore", async () => {
  const { scene, task } = await started(taskRecord(), (one) => {
    one.faults.manager = away;
  });
  assert.deepEqual(await scene.after(10_000), ["0 start", "0 weight 1"]);
  delete scene.faults.manager;
  assert.deepEqual(await scene.after(10_000), ["10500 running"]);
  await scene.putTask(task);
  assert.deepEqual(await scene.after(0), ["20000 running"]);
});

test("starts at most 8 tasks concurrently and sends at most 40 reports per request", async () => {
  const scene = await AgentScene.create();
  for (let i = 0; i < 50; i++) await scene.putTask(taskRecord());
  scene.onStart = () => scene.clock.sleep(1000);
  scene.agent.start();
  const count = (story: readonly string[], end: string) => story.filter((line) => line.endsWith(end)).length;
  const first = await scene.after(500);
  assert.deepEqual([count(first, " start"), count(first, " preparing")], [8, 50]);
  assert.equal(count(await scene.after(10_000), " running"), 50);
});

test("leaves tasks running when the daemon stops", async () => {
  const { scene, task } = await started();
  await scene.after(0);
  scene.agent.close();
  await scene.putTask(task, { spec: { desiredState: "shutdown" } });
  assert.deepEqual([await scene.after(60_000), scene.jobs.failing()], [[], []]);
});

test("a running task survives repeated short engine outages", async () => {
  const task = taskRecord({ status: { state: "running" } });
  const { scene, container } = await started(task, (one) => void one.addContainer(task.id));
  await scene.after(0);
  for (let outage = 0; outage < 10; outage++) {
    scene.faults.find = new Error("socket hang up");
    container().interrupt();
    await scene.after(5000);
    assert.equal(scene.jobs.failing().length, 1);
    delete scene.faults.find;
    assert.match((await scene.after(30_000)).join(), /^\d+ weight 1$/);
  }
});

test("writes secrets before a task starts, removes them on exit and cleans up stale ones", async () => {
  const scene = await AgentScene.create();
  const secrets = [{ secret: ids.service, target: "/run/secrets/key", uid: 0, gid: 0, mode: 0o444 }];
  const [task, other] = [taskRecord({ secrets }), taskRecord()];
  scene.secretFiles.set("forgotten", []);
  for (const one of [task, other]) await scene.putTask(one);
  scene.agent.start();
  await scene.after(0);
  assert.deepEqual(Object.fromEntries(scene.secretFiles), { [task.id]: ["password"], [other.id]: [] });
  const got = ({ id }: FilledTask) =>
    scene.started.find((one) => one.id === id)?.container.Command.Mounts.map(({ Target }) => Target);
  assert.deepEqual([task, other].map(got), [["/run/secrets/key"], []]);
  scene.containers.get(task.id)?.exit(1);
  await scene.after(10_000);
  assert.deepEqual([...scene.secretFiles.keys()], [other.id]);
});

test("uses an added engine only for image-based tasks not already in the built-in runtime", async () => {
  for (const [Command, isAdded, isBegun, expected] of [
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
      unusedImages: assert.fail,
      find: assert.fail,
      start: () => assert.fail(),
    };
    const executors = { runtime: { ...unused, has: () => isBegun }, engine: { ...unused, isAdded } };
    const chosen = executorFor(executors, taskRecord({}, { Container: { Command } }));
    assert.equal(chosen === executors.engine ? "engine" : "runtime", expected);
  }
});

test("pulls with the task's credentials, and a hung pull does not block other images or shutdown", async () => {
  const scene = await AgentScene.create();
  const withImage = (Image: string, fields: TaskFields = {}) =>
    taskRecord(fields, { Container: { Command: { Image }, Networks: [{ Network: "front" }] } });
  const pulls: string[] = [];
  scene.onPull = async (image, login, signal) => {
    pulls.push(`${image} ${login?.Username}`);
    if (image === "slow") await once(signal, "abort");
  };
  const waiting = Array.from({ length: 20 }, () => withImage("slow"));
  const quick = withImage("quick", { spec: { hasLogin: true } });
  for (const task of [...waiting, quick]) await scene.putTask(task);
  scene.agent.start();
  await scene.after(0);
  const late = withImage("slow");
  await scene.putTask(late);
  await scene.after(1000);
  assert.deepEqual(
    [pulls.sort(), scene.started.map(({ id }) => id)],
    [["quick ann", "slow undefined"], [quick.id]],
  );
  await scene.putTask(late, { spec: { desiredState: "shutdown" } });
  assert.equal(lastOf(await scene.after(0)), "1000 shutdown");
});

test("lists only the named local volumes of image-based tasks", async () => {
  const scene = await AgentScene.create();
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
    await scene.putTask(taskRecord({}, { Container: { Command } }));
  assert.deepEqual(volumesOfTasks(scene.records), ["data"]);
});
