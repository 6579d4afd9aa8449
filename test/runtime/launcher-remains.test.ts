import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { newId, systemRandom } from "../../src/core/index.ts";
import { findPrograms } from "../../src/runtime/index.ts";
import { type CommandInit, sleeper, withLauncher } from "./launcher-scene.ts";

suite("container cleanup", () => {
  test("keeps files outside /run when a container restarts with the same ID", () =>
    withLauncher(async (scene) => {
      const id = newId(systemRandom);
      const files = "/etc/written /tmp/written /run/written";
      assert.deepEqual(await scene.shell(`touch ${files}; echo first`, { id }), [0, "first"]);
      const [, printed] = await scene.shell(`ls ${files} 2>&1`, { id });
      assert.match(printed, /^\/etc\/written$/m);
      assert.match(printed, /^\/tmp\/written$/m);
      assert.match(printed, /^ls: \/run\/written: No such file or directory$/m);
    }));

  test("leaves nothing behind after removing a running, exited or created container", () =>
    withLauncher(async (scene) => {
      const [running, ended, made] = [
        await scene.run(sleeper),
        await scene.run({ command: ["true"] }),
        await scene.create(sleeper),
      ];
      await ended.exited;
      const traces = scene.traces();
      for (const what of ["/sys/fs/cgroup/", findPrograms().monitor, scene.root])
        assert.ok(
          traces.some((trace) => trace.startsWith(what)),
          what,
        );
      for (const { id } of [running, ended, made]) await scene.launcher.remove(id);
      assert.deepEqual(scene.traces(), []);
      assert.equal(await running.exited, 137);
    }));

  test("cleans up a container that fails to start", () =>
    withLauncher(async (scene) => {
      const file = join(scene.folder, "file");
      writeFileSync(file, "");
      const failures: readonly (readonly [CommandInit, string])[] = [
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
        await assert.rejects(scene.run(init), { code }, JSON.stringify(init));
        assert.deepEqual(scene.traces(), [], JSON.stringify(init));
      }
    }));

  test("cleans up if the sandbox's hosts file is missing", () =>
    withLauncher(async (scene) => {
      const files = [{ source: join(scene.folder, "hosts"), target: "/etc/hosts" }] as const;
      const sandbox = { ...scene.sandbox, files };
      await assert.rejects(scene.launcher.run({ ...sleeper, sandbox }), { code: "ENOENT" });
      assert.deepEqual(scene.traces(), []);
    }));

  test("can reuse a container ID after a failed start", () =>
    withLauncher(async (scene) => {
      const id = newId(systemRandom);
      await assert.rejects(scene.run({ id, command: ["no-such-program"] }), { code: "COMMAND_NOT_FOUND" });
      assert.deepEqual(await scene.shell("echo done", { id }), [0, "done"]);
    }));
});
