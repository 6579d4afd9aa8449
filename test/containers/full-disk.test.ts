import assert from "node:assert/strict";
import { suite } from "node:test";
import { statusOf } from "../../src/containers/container-view.ts";
import { Fault, FaultyStore } from "../network/cnm/recovery/faults.ts";
import { type ContainerFixture, containerTest, withCommand } from "./container-fixture.ts";

const forever = new AbortController().signal;
const until = async (condition: () => boolean) => {
  for (let turns = 0; turns < 200 && !condition(); turns++) await new Promise(setImmediate);
  assert.ok(condition());
};
const turns = async () => {
  for (let i = 0; i < 20; i++) await new Promise(setImmediate);
};

/** Defines a container test with a disk that the test can fill and free. */
function fullDiskTest(
  name: string,
  use: (fixture: ContainerFixture, disk: { fill(): void; free(): void }) => Promise<void>,
): void {
  const fault = new Fault();
  const disk = { fill: () => fault.arm(1, "refused from then on"), free: () => fault.disarm() };
  containerTest(name, (fixture) => use(fixture, disk), { store: (store) => new FaultyStore(store, fault) });
}

suite("while the disk is full", () => {
  fullDiskTest(
    "reports an exit immediately and persists it once there is disk space",
    async (fixture, disk) => {
      await fixture.manager.createContainer(withCommand("job", { Ports: ["8080:80"] }), { start: true });
      const status = fixture.manager.wait("job", forever);
      disk.fill();
      fixture.commands.only().finish(3);
      assert.equal(await status, 3);
      assert.equal(statusOf(fixture.record("job")), "exited");
      await assert.rejects(fixture.manager.killContainer("job", { signal: "SIGKILL" }), {
        code: "CONTAINER_NOT_RUNNING",
      });
      const before = fixture.clock.sleeps.length;
      for (let i = 0; i < 9; i++) {
        fixture.clock.wakeAll();
        await turns();
      }
      const pauses = fixture.clock.sleeps.slice(before);
      assert.deepEqual(pauses, [200, 400, 800, 1600, 3200, 6400, 10_000, 10_000, 10_000]);
      assert.equal(fixture.errors.length, 1); // logged once, not per retry
      assert.deepEqual(fixture.sandboxNames(), ["job"]);
      disk.free();
      fixture.clock.wakeAll();
      await until(() => fixture.sandboxNames().length === 0);
      await fixture.crash();
      assert.equal(fixture.record("job").ending?.code, 3);
      assert.deepEqual(fixture.sandboxNames(), []);
    },
  );

  fullDiskTest("an AutoRemove container is removed and stays removed", async (fixture, disk) => {
    await fixture.manager.createContainer(withCommand("once", { AutoRemove: true }), {
      start: true,
    });
    const { id } = fixture.record("once");
    const status = fixture.manager.wait("once", forever);
    disk.fill();
    fixture.commands.only().finish(7);
    assert.equal(await status, 7);
    assert.throws(() => fixture.record(id), { code: "CONTAINER_NOT_FOUND" });
    disk.free();
    fixture.clock.wakeAll();
    await until(() => fixture.sandboxNames().length === 0);
    await fixture.crash();
    assert.throws(() => fixture.record(id), { code: "CONTAINER_NOT_FOUND" });
    await fixture.manager.createContainer(withCommand("once"), { start: true });
  });

  fullDiskTest("delays an automatic restart until disk space is freed", async (fixture, disk) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    disk.fill();
    fixture.commands.only().finish(1);
    await until(() => statusOf(fixture.record("web")) === "restarting");
    for (const delayMs of [100, 200, 400]) {
      await until(() => fixture.record("web").lastDelayMs === delayMs);
      fixture.clock.wakeAll();
      await turns();
      assert.equal(statusOf(fixture.record("web")), "restarting");
      assert.equal(fixture.commands.running.size, 0);
    }
    assert.equal(fixture.record("web").restarts, 0);
    disk.free();
    fixture.clock.wakeAll();
    await until(() => statusOf(fixture.record("web")) === "running");
    assert.equal(fixture.record("web").restarts, 1);
    await fixture.crash();
    assert.equal(statusOf(fixture.record("web")), "running");
    assert.equal(fixture.commands.running.size, 1);
  });

  fullDiskTest("stop takes effect and is persisted at daemon shutdown", async (fixture, disk) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    disk.fill();
    await fixture.manager.stopContainer("web", { timeout: 1 });
    assert.equal(statusOf(fixture.record("web")), "exited");
    disk.free();
    await fixture.crash(); // shuts down first
    assert.equal(statusOf(fixture.record("web")), "exited");
    assert.deepEqual(fixture.sandboxNames(), []);
  });

  fullDiskTest("a container that the user kills is not restarted", async (fixture, disk) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    disk.fill();
    await fixture.manager.killContainer("web", { signal: "SIGKILL" });
    await until(() => statusOf(fixture.record("web")) === "exited");
  });

  fullDiskTest("start fails until disk space is freed", async (fixture, disk) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    disk.fill();
    await assert.rejects(fixture.manager.restartContainer("web", { timeout: 1 }), { code: "STORE" });
    assert.equal(statusOf(fixture.record("web")), "exited");
    assert.match(fixture.record("web").ending?.error ?? "", /full/);
    await assert.rejects(fixture.manager.startContainer("web"), { code: "STORE" });
    await assert.rejects(fixture.manager.createContainer(withCommand("new"), { start: true }), {
      code: "STORE",
    });
    assert.throws(() => fixture.record("new"), { code: "CONTAINER_NOT_FOUND" });
    assert.equal(fixture.commands.running.size, 0);
    disk.free();
    await fixture.manager.startContainer("web");
    fixture.clock.wakeAll();
    await turns();
    assert.ok(fixture.sandboxNames().includes("web"));
    assert.equal(statusOf(fixture.record("web")), "running");
  });
});
