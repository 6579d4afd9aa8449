import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { findBinaries } from "../../../src/containers/runtime/index.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { sleeper, type TestContainerInit, withLauncher } from "./launcher-fixture.ts";

suite("container cleanup", () => {
  test("preserves a container's files across restarts, except those in /run", () =>
    withLauncher(async (fixture) => {
      const id = newId(systemRandom);
      const files = "/etc/written /tmp/written /run/written";
      assert.deepEqual(await fixture.shell(`touch ${files}; echo first`, { id }), [0, "first"]);
      const [, printed] = await fixture.shell(`ls ${files} 2>&1`, { id });
      assert.match(printed, /^\/etc\/written$/m);
      assert.match(printed, /^\/tmp\/written$/m);
      assert.match(printed, /^ls: \/run\/written: No such file or directory$/m);
    }));

  test("leaves nothing behind after removing a running, exited or created container", () =>
    withLauncher(async (fixture) => {
      const [running, exited, created] = [
        await fixture.run(sleeper),
        await fixture.run({ command: ["true"] }),
        await fixture.create(sleeper),
      ];
      await exited.exited;
      const resources = fixture.resources();
      for (const what of ["/sys/fs/cgroup/", findBinaries().monitor, fixture.root])
        assert.ok(
          resources.some((resource) => resource.startsWith(what)),
          what,
        );
      for (const { id } of [running, exited, created]) await fixture.launcher.remove(id);
      assert.deepEqual(fixture.resources(), []);
      assert.equal(await running.exited, 137);
    }));

  test("cleans up a container that fails to start", () =>
    withLauncher(async (fixture) => {
      const file = join(fixture.dir, "file");
      writeFileSync(file, "");
      const failures: readonly (readonly [TestContainerInit, string])[] = [
        [{ command: ["no-such-program"] }, "COMMAND_NOT_FOUND"],
        [{ command: [file] }, "COMMAND_NOT_FOUND"], // the container has a private /tmp
        [{ command: ["/etc/passwd"] }, "COMMAND_NOT_EXECUTABLE"],
        [{ command: ["/etc"] }, "COMMAND_NOT_EXECUTABLE"],
        [{ command: [] }, "INVALID_COMMAND"],
        [{ ...sleeper, user: "nemo" }, "INVALID_COMMAND"],
        [{ ...sleeper, rootfs: file }, "INVALID_COMMAND"],
        [{ ...sleeper, capabilities: { add: ["NONE"] } }, "INVALID_CAPABILITY"],
        [{ ...sleeper, mounts: [{ type: "bind", source: "/no/such", target: "/x" }] }, "INVALID_OPTION"],
        [{ ...sleeper, seccomp: '{"defaultAction":"NONE"}' }, "LAUNCH"],
        [{ ...sleeper, limits: { memoryBytes: 1 } }, "LAUNCH"],
      ];
      for (const [init, code] of failures) {
        await assert.rejects(fixture.run(init), { code }, JSON.stringify(init));
        assert.deepEqual(fixture.resources(), [], JSON.stringify(init));
      }
    }));

  test("leaves nothing behind when a container fails to start because its hosts file is missing", () =>
    withLauncher(async (fixture) => {
      const files = [{ source: join(fixture.dir, "hosts"), target: "/etc/hosts" }] as const;
      const sandbox = { ...fixture.sandbox, files };
      await assert.rejects(fixture.launcher.run({ ...sleeper, sandbox }), { code: "ENOENT" });
      assert.deepEqual(fixture.resources(), []);
    }));

  test("can reuse a container ID after a failed start", () =>
    withLauncher(async (fixture) => {
      const id = newId(systemRandom);
      await assert.rejects(fixture.run({ id, command: ["no-such-program"] }), { code: "COMMAND_NOT_FOUND" });
      assert.deepEqual(await fixture.shell("echo done", { id }), [0, "done"]);
    }));
});
