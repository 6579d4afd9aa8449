import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { programOf } from "../../../src/containers/index.ts";
import { newId, stackLabel, systemRandom, taskLabel, WeftError } from "../../../src/core/index.ts";
import { localTask } from "../../../src/services/agent/local-tasks.ts";
import { slotMountsOf } from "../../../src/services/agent/slot-volumes.ts";
import { Services } from "../../../src/services/index.ts";
import type { FilledTask } from "../../../src/services/model/placeholders.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { AgentFixture, type TaskFields, taskRecord } from "./agent-fixture.ts";

const Name = "web.anonymous.data";

function taskWith({ spec, ...fields }: TaskFields = {}, Mounts: object[] = []) {
  const Container = {
    Command: { Image: "db", Mounts },
    Networks: [{ Network: "front" }],
    Labels: { [stackLabel]: "app" },
  };
  return taskRecord({ ...fields, spec: { keepsVolumes: true, ...spec } }, { Container });
}

/** A node whose images declare `VOLUME /data`. */
async function node(t: TestContext) {
  const fixture = await AgentFixture.create();
  const root = temporaryDir(t);
  fixture.volumeRoot = root;
  fixture.image = { Entrypoint: [], Cmd: ["serve"], Volumes: ["/data"] };
  const statusOf = (task: FilledTask) => localTask(fixture.records, task.id)?.status ?? assert.fail();
  return {
    fixture,
    slotDir: join(root, Name, "_data"),
    statusOf,
    stateOf: (task: FilledTask) => [statusOf(task).state, statusOf(task).anonymous?.[0]?.HasFiles],
    stop: (task: FilledTask) =>
      fixture.putTask(task, { spec: { desiredState: "shutdown" }, status: statusOf(task) }),
    async run(...tasks: FilledTask[]) {
      for (const task of tasks) await fixture.putTask(task);
      fixture.agent.start();
      await fixture.after(100);
    },
    /** Adds a task whose container has a real anonymous volume with the file `rows`. */
    earlierTask(fields: TaskFields = {}) {
      const task = taskWith({ status: { state: "running" }, ...fields });
      const directory = join(root, task.id);
      mkdirSync(directory);
      writeFileSync(join(directory, "rows"), "");
      const container = fixture.addContainer(task.id);
      container.volumes = [{ target: "/data", directory, isAnonymous: true }];
      return { task, container, directory };
    },
  };
}

test("mounts the slot's volumes in place of the spec's and the image's anonymous ones", async (t) => {
  const { fixture, run } = await node(t);
  await run(taskWith({ slot: 2 }, [{ Type: "volume", Target: "/cache/", Options: ["nocopy"] }]));
  assert.deepEqual(
    fixture.started[0]?.container.Command.Mounts.map(({ Source, Target, Options }) => [
      Source,
      Target,
      Options,
    ]),
    [
      ["web.2.anonymous.cache", "/cache", ["nocopy"]],
      ["web.2.anonymous.data", "/data", []],
    ],
  );
  assert.deepEqual(fixture.volumes[0]?.Labels, { [stackLabel]: "app" });
});

test("gives no slot volume to a job, or to a path that has a mount or an upload", () => {
  for (const task of [
    taskWith({ spec: { keepsVolumes: undefined } }),
    taskWith({}, [{ Type: "tmpfs", Target: "/data" }]),
    taskWith({ secrets: [{ target: "/data" }] }),
  ])
    assert.deepEqual(slotMountsOf(task, ["/data"]), []);
});

test("reports a volume's first file within a second, however many other updates the task has had", async (t) => {
  const { fixture, run, slotDir, stateOf } = await node(t);
  const task = taskWith({ status: { detailUpdates: 20 } });
  await run(task);
  mkdirSync(join(slotDir, "a/b"), { recursive: true });
  await fixture.after(600_000);
  assert.deepEqual(stateOf(task), ["running", false]);
  writeFileSync(join(slotDir, "a/b/rows"), "");
  await fixture.after(1000);
  assert.deepEqual(stateOf(task), ["running", true]);
});

test("reports a file that the task saves as it stops", async (t) => {
  const { fixture, run, stop, slotDir, stateOf } = await node(t);
  fixture.onStart = async (container) => {
    container.ignoresStop = true;
  };
  const task = taskWith();
  await run(task);
  await stop(task);
  await fixture.after(5000);
  writeFileSync(join(slotDir, "dump.rdb"), "");
  fixture.containers.get(task.id)?.exit(0);
  await fixture.after(0);
  assert.deepEqual(stateOf(task), ["shutdown", true]);
});

test("checks for a required slot volume only when it may start, and doesn't create it", async (t) => {
  const { fixture, run, stateOf, statusOf } = await node(t);
  const task = taskWith({ spec: { isHeld: true, requiredVolumes: [Name] } });
  await run(task);
  assert.deepEqual(stateOf(task), ["ready", false]);
  await fixture.putTask(task, { spec: { isHeld: undefined }, status: statusOf(task) });
  await fixture.after(0);
  assert.match(statusOf(task).message, /^volume web.anonymous.data has disappeared/);
  assert.deepEqual(fixture.volumes, []);
});

test("rejects a task whose slot volume has moved to another node", async (t) => {
  const { fixture, run, slotDir, statusOf } = await node(t);
  fixture.addVolume({ Name, Labels: {}, Options: {} });
  writeFileSync(`${slotDir}.moved`, "host2");
  const task = taskWith();
  await run(task);
  assert.match(statusOf(task).message, /moved to host2/);
});

test("rejects a second copy on a slot volume", async (t) => {
  const { fixture, run, slotDir, statusOf } = await node(t);
  const [old, task] = [taskWith({ status: { state: "running" } }), taskWith()];
  fixture.addContainer(old.id);
  const program = programOf(task.container.Command, fixture.image);
  fixture.writers = [{ name: "old", program, labels: { [taskLabel]: old.id }, locations: [slotDir] }];
  await run(old, task);
  assert.match(statusOf(task).message, /^container old is writing to web.anonymous.data/);
});

test("moves the data of an earlier version's container to the slot, before the next task starts", async (t) => {
  const { fixture, run, stop, earlierTask, slotDir, stateOf } = await node(t);
  const { task, container } = earlierTask();
  container.ignoresStop = true;
  await run(task);
  assert.deepEqual(stateOf(task), ["running", true]);
  await stop(task);
  const next = taskWith({ spec: { requiredVolumes: [Name] } });
  await fixture.putTask(next);
  await fixture.after(60_000);
  assert.deepEqual([fixture.started, fixture.volumes], [[], []]);
  container.exit(0);
  await fixture.after(1000);
  assert.deepEqual(
    [stateOf(task), stateOf(next)],
    [
      ["shutdown", true],
      ["running", true],
    ],
  );
  assert.deepEqual(readdirSync(slotDir), ["rows"]);
});

test("a service that is created again waits for the data of the removed one", async (t) => {
  const { fixture, run, earlierTask, stateOf } = await node(t);
  const { task, container } = earlierTask();
  container.ignoresStop = true;
  await run(task);
  await fixture.putTask(task, null);
  const next = taskWith({ service: newId(systemRandom) });
  await fixture.putTask(next);
  await fixture.after(60_000);
  assert.deepEqual(fixture.started, []);
  container.exit(0);
  await fixture.after(300);
  assert.equal(stateOf(next)[1], true);
});

test("rejects a task that would overlap an earlier version's container, even with consent", async (t) => {
  const { run, earlierTask, statusOf } = await node(t);
  const [next, otherSlot] = [taskWith({ spec: { sharing: "anyone" } }), taskWith({ slot: 2 })];
  await run(earlierTask().task, next, otherSlot);
  assert.match(statusOf(next).message, /^an earlier version of weft started task web.1.* stop-first$/);
  assert.equal(statusOf(otherSlot).state, "running");
});

test("never takes data from a task that has ended, unless its end was only presumed", async (t) => {
  for (const presumedEnd of [undefined, { cause: "node-down" } as const]) {
    const { run, earlierTask, slotDir } = await node(t);
    const { task, container } = earlierTask({
      spec: { desiredState: "shutdown" },
      status: { state: "orphaned", presumedEnd },
    });
    container.exit(null);
    await run(task);
    assert.equal(existsSync(join(slotDir, "rows")), presumedEnd !== undefined);
  }
});

test("keeps the moved data if the daemon crashes before it reports the end", async (t) => {
  const { fixture, run, earlierTask, slotDir, stateOf } = await node(t);
  const { task, container } = earlierTask();
  const { publish } = fixture.files;
  fixture.files.publish = (from, to) => publish(from, to).then(() => assert.fail("crash"));
  container.exit(1);
  await run(task);
  await fixture.after(5000);
  assert.deepEqual([stateOf(task), readdirSync(slotDir)], [["failed", true], ["rows"]]);
});

test("doesn't confirm the end of a task while its engine is down and the data has yet to move", async (t) => {
  const { fixture, run, earlierTask, slotDir, stateOf, statusOf } = await node(t);
  const { task, container, directory } = earlierTask();
  rmSync(join(directory, "rows"));
  await run(task);
  writeFileSync(join(directory, "rows"), "");
  fixture.faults.find = new WeftError("ENGINE", "down");
  container.exit(1);
  await fixture.after(60_000);
  assert.deepEqual([statusOf(task).state, statusOf(task).presumedEnd], ["failed", { cause: "timeout" }]);
  fixture.faults.find = undefined;
  await fixture.after(5000);
  assert.deepEqual([statusOf(task).presumedEnd, readdirSync(slotDir)], [undefined, ["rows"]]);
  assert.deepEqual(stateOf(task), ["failed", true]);
});

test("a manager shares the restart policy, and learns of files from a task that it had presumed ended", async () => {
  const fixture = await ServiceFixture.create(3);
  const host = fixture.host(2);
  host.containers.images.set("db", { Entrypoint: [], Cmd: ["serve"], Volumes: ["/data"] });
  const Container = { Command: { Image: "db" }, Networks: [{ Network: "front" }] };
  await fixture.serve("db", { Container, Constraints: ["node.hostname==host2"] });
  const services = Services.of(fixture.manager);
  const [task = assert.fail()] = services.tasks();
  assert.ok(task.spec.restart);

  for (const number of [1, 3]) fixture.cluster.cut(host, fixture.host(number));
  await fixture.pass(60);
  const { spec, version } = services.find("db");
  await fixture.cluster.during(services.update("db", { ...spec, Constraints: [] }, version));
  await fixture.pass(60);
  const volume = host.containers.volumes.get("db.anonymous.data") ?? assert.fail();
  host.containers.volumes.set(volume.Name, { ...volume, Mountpoint: import.meta.dirname }); // which has files
  host.containers.exit(task.id, 0);
  fixture.cluster.heal();
  await fixture.pass(30);
  const { status } = services.tasks().find(({ id }) => id === task.id) ?? assert.fail();
  assert.deepEqual([status.state, status.anonymous], ["orphaned", [{ Target: "/data", HasFiles: true }]]);
});
