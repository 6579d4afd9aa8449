import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { weftProgram } from "../cli/weft-program.ts";
import { type TestDaemon, withDaemon } from "../e2e/daemon/test-daemon.ts";
import { until } from "../e2e/until.ts";

const hasDebugger = ({ netns }: TestDaemon) => netns.exec("ss", "-Hltn", "sport = :9229") !== "";

test("SIGUSR1 neither kills the daemon nor opens the Node.js debugger", () =>
  withDaemon(async (daemon) => {
    process.kill(daemon.pid, "SIGUSR1");
    await daemon.ok("network", "create", "after");
    assert.equal(hasDebugger(daemon), false);

    const program = 'process.kill(process.pid, "SIGUSR1"); setInterval(() => {}, 1000)';
    const other = daemon.netns.start(process.execPath, ["--eval", program], { stdio: "ignore" });
    await until("a plain Node.js process opens its debugger", () => hasDebugger(daemon));
    other.kill("SIGKILL");
    await once(other, "exit");
  }));

test("the daemon closes a Node.js debugger that was opened by SIGUSR1 during startup", () =>
  withDaemon(
    async (daemon) => {
      const early = join(daemon.dir, "early.cjs");
      writeFileSync(early, 'process.kill(process.pid, "SIGUSR1"); while (!require("inspector").url());');
      const args = ["--require", early, weftProgram, "daemon", ...daemon.dirs];
      const child = daemon.netns.start(process.execPath, args, { cwd: "/", stdio: "ignore" });
      await until("the daemon socket exists", () => existsSync(daemon.socketPath));
      await until("the debugger is closed", () => !hasDebugger(daemon));
      child.kill("SIGTERM");
      assert.deepEqual(await once(child, "exit"), [0, null]);
    },
    { started: false },
  ));
