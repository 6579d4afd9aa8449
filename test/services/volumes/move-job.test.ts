import assert from "node:assert/strict";
import { test } from "node:test";
import { Services, serviceTable } from "../../../src/services/index.ts";
import { activeMove } from "../../../src/services/model/volume-move.ts";
import { releaseVolume } from "../../../src/services/volumes/release-volume.ts";
import { MemoryExecutor } from "../../cluster/simulation/memory-executor.ts";
import { moveFixture, signal, steps } from "./move-fixture.ts";

test("moves tied volumes together without changing specs or rerunning completed tasks", async (t) => {
  const { fixture, write, read, deploy, move } = await moveFixture(t);
  write(2, "logs-1", "lines");
  await deploy("worker", ["data", "logs-{{.Task.Slot}}"], { Restart: { Condition: "none" } });
  await deploy("tail", ["logs-{{.Task.Slot}}"]);
  await deploy("once", ["data"], { Restart: { Condition: "none" } });
  const { containers } = fixture.host(2);
  for (const { name, task } of containers.running()) if (name.startsWith("once")) containers.exit(task, 0);
  await fixture.pass(1);
  const services = serviceTable.list(fixture.manager.store);

  const { State, Volumes } = await move();
  assert.deepEqual([State, Volumes, fixture.counts()], ["done", ["data", "logs-1"], [0, 0, 3]]);
  assert.deepEqual([read(2), read(3), read(3, "logs-1")], ["rows", "rows", "lines"]);
  assert.deepEqual(serviceTable.list(fixture.manager.store), services);
  const tasks = fixture.tasks();
  assert.deepEqual([(await move()).From, fixture.tasks()], ["host3", tasks]);
});

test("moves the volume at an image's VOLUME, and its replica follows", async (t) => {
  const { fixture, services, during, write, read, deploy, move } = await moveFixture(t);
  await during(services().removeService("db"));
  for (const { containers } of fixture.cluster.hosts)
    containers.images.set("db:1", { Entrypoint: [], Cmd: [], Volumes: ["/data"] });
  const name = "cache.anonymous.data";
  write(2, name, "keys");
  await deploy("cache", [], { Constraints: ["node.hostname==host2"] });
  const { Spec, Version } = await services().service("cache");
  await during(services().updateService("cache", { ...Spec, Constraints: [] }, Version));
  await fixture.pass(10);

  const { State, Services } = await move("host3", name);
  assert.deepEqual(
    [State, Services, fixture.counts(), read(3, name)],
    ["done", ["cache"], [0, 0, 1], "keys"],
  );
  assert.deepEqual((await services().service("cache")).BoundNodes, { [fixture.idOf(3)]: [name] });
});

test("moves back only after the old copy is removed", async (t) => {
  const { fixture, move, during, api } = await moveFixture(t);
  await move("host1");
  await move("host3");
  await assert.rejects(move("host1"), /weft volume rm --node host1 data/);
  await assert.rejects(
    during(api().removeNodeVolume("data", { Node: "host3" }, signal)),
    /has the current copy/,
  );
  await during(api().removeNodeVolume("data", { Node: "host1" }, signal));
  await move("host1");
  assert.deepEqual(fixture.counts(), [1, 0, 0]);
});

for (const [role, number] of [
  ["manager", 1],
  ["source", 2],
  ["target", 3],
] as const)
  for (const step of ["start", ...steps] as const)
    test(`finishes after the ${role} is killed at step "${step}"`, async (t) => {
      const { fixture, hooks, start, restart, read, namesOn } = await moveFixture(t);
      const host = fixture.host(number);
      if (step !== "start") hooks.set(step, () => host.kill());
      await start();
      if (step === "start") await host.kill();
      for (let seconds = 0; host.isUp && seconds < 20; seconds++) await fixture.pass(1);
      await fixture.pass(1);
      assert.deepEqual([host.isUp, fixture.counts()[2]], [false, 0]);
      await restart(number);
      assert.deepEqual(
        [fixture.counts(), read(2), read(3), namesOn(3)],
        [[0, 0, 1], "rows", "rows", ["data"]],
      );
    });

test("joins a running move, and rejects other changes to its volume", async (t) => {
  const { fixture, hooks, start, move, during, api } = await moveFixture(t);
  hooks.set("archive", () => fixture.manager.clock.sleep(5000));
  await start();
  await assert.rejects(start("host1"), /is being moved.*weft volume move --cancel/);
  await assert.rejects(during(api().removeNodeVolume("data", { Node: "host2" }, signal)), /is being moved/);
  await assert.rejects(during(releaseVolume(fixture.host(1).node, "data", {})), /is being moved/);
  const { State, From } = await move();
  assert.deepEqual([State, From], ["done", "host2"]);
});

test("discards the copy and restarts the tasks on the source if reading fails at the end", async (t) => {
  const { fixture, hooks, move, namesOn } = await moveFixture(t);
  hooks.set("archive", () => assert.fail("a file changed"));
  assert.match((await move()).Message, /node host2: a file changed/);
  assert.deepEqual([fixture.counts(), namesOn(3)], [[0, 1, 0], []]);
});

test("restarts the tasks on the source if the target was drained during the copy", async (t) => {
  const { fixture, hooks, move } = await moveFixture(t);
  hooks.set("published", () => fixture.manager.updateNode(fixture.idOf(3), { availability: "drain" }));
  assert.match((await move()).Message, /node host3 is set to drain/);
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("keeps the volume on the source if a container starts using it during the copy", async (t) => {
  const { fixture, hooks, users, move } = await moveFixture(t);
  hooks.set("published", () => users.push("editor"));
  assert.match((await move()).Message, /volume data is in use by editor/);
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
});

test("gives up on a lost target, whose stale copy is neither used nor overwritten", async (t) => {
  const { fixture, hooks, start, restart, move, write, read, release, during, api } = await moveFixture(t);
  hooks.set("published", () => fixture.host(3).kill());
  await start();
  await fixture.pass(330);
  assert.deepEqual(fixture.counts(), [0, 1, 0]);
  write(2, "data", "more rows");
  await restart(3);
  await assert.rejects(release(), /earlier copy on host3/);
  await assert.rejects(move(), /weft volume rm --node host3 data/);
  await during(api().removeNodeVolume("data", { Node: "host3" }, signal));
  await move();
  assert.deepEqual([fixture.counts(), read(3)], [[0, 0, 1], "more rows"]);
});

test("neither interrupts a running job nor reruns a completed one", async (t) => {
  const { fixture, deploy, move } = await moveFixture(t);
  await deploy("migrate", ["data"], { Mode: "replicated-job" });
  await assert.rejects(move(), /job migrate is using it/);
  const { containers } = fixture.host(2);
  for (const { name, task } of containers.running()) if (name.startsWith("migrate")) containers.exit(task, 0);
  await fixture.pass(1);
  await move();
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});

test("stops no task if the target cannot pull the image", async (t) => {
  const { fixture, move, namesOn } = await moveFixture(t);
  const tasks = fixture.tasks();
  t.mock.method(MemoryExecutor.prototype, "pull", async () => {
    await fixture.manager.clock.sleep(20_000);
    throw new Error("manifest unknown");
  });
  assert.match((await move()).Message, /task db.1.\w+ cannot start on host3: manifest unknown/);
  assert.deepEqual([fixture.tasks(), namesOn(3)], [tasks, []]);
});

test("does not interrupt a job that started during the pull", async (t) => {
  const { fixture, start, deploy, move } = await moveFixture(t);
  t.mock.method(MemoryExecutor.prototype, "pull", () => fixture.manager.clock.sleep(10_000), { times: 1 });
  await start();
  await fixture.pass(1);
  await deploy("migrate", ["data"], { Mode: "replicated-job" });
  assert.match((await move()).Message, /job migrate is using it/);
  assert.deepEqual(fixture.counts(), [0, 2, 0]);
});

test("names the writer that it waits for, and fails if that is killed", async (t) => {
  const { fixture, start, finish, during, namesOn } = await moveFixture(t);
  const [Task = assert.fail()] = fixture.tasks().flat();
  const { find } = MemoryExecutor.prototype;
  t.mock.method(MemoryExecutor.prototype, "find", async function (this: MemoryExecutor, id: string) {
    const container = await find.call(this, id);
    return container && { ...container, stop: container.wait };
  });
  const updates = await start();
  await fixture.pass(60);
  assert.match(activeMove(fixture.manager.store)?.message ?? "", /^stopping db\.1\.\w+: waiting up to 300s/);

  const Tasks = [{ Task, State: "shutdown", Message: "killed", IsKilled: true } as const];
  await during(Services.of(fixture.manager).report(fixture.idOf(2), { Tasks }));
  const { State, Message } = await during(finish(updates));
  assert.deepEqual([State, namesOn(3)], ["failed", []]);
  assert.match(Message, /\(killed\) may have lost data/);
});
