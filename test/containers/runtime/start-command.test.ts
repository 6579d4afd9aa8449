import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { suite, type TestContext, test } from "node:test";
import { identityOf, type ProcessIdentity } from "../../../src/containers/runtime/process-identity.ts";
import { startCommand } from "../../../src/containers/runtime/start-command.ts";
import { systemClock } from "../../../src/core/index.ts";
import { atEnd } from "../../core/store/cleanup.ts";
import { until } from "../../e2e/until.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";

/** Starts a shell that waits for one line on stdin and evaluates it. */
async function waitingShell(t: TestContext): Promise<readonly [ProcessIdentity, ChildProcess]> {
  const child = spawn("sh", ["-c", 'echo ready; read -r line; eval "$line"'], {
    stdio: ["pipe", "pipe", "ignore"],
  });
  const exited = once(child, "exit");
  atEnd(t, async () => {
    child.kill("SIGKILL");
    await exited;
  });
  await once(child.stdout ?? assert.fail("no output"), "data");
  return [identityOf(child.pid ?? assert.fail("not started")), child];
}

suite("startCommand", () => {
  test("waits until the process execs the container's command", async (t) => {
    const [shell, child] = await waitingShell(t);
    const clock = new TestClock();
    const started = startCommand(shell, async () => {}, clock);
    await until("the first poll finishes", () => clock.sleeps.length === 1);
    child.stdin?.write("exec sleep 1000\n");
    const cmdline = () => readFileSync(`/proc/${shell.pid}/cmdline`, "utf8");
    await until("the shell execs sleep", () => cmdline().startsWith("sleep"));
    clock.wakeAll();
    await started;
    assert.equal(clock.sleeps.length, 1);
  });

  test("stops waiting for a container's command to start if the process exits or one second passes", async (t) => {
    const [shell, child] = await waitingShell(t);
    await startCommand(shell, async () => {}, { sleep: async () => {} });
    await startCommand(shell, async () => void child.stdin?.write("exit\n"), systemClock);
    await assert.rejects(
      startCommand(shell, () => Promise.reject(new Error("not started")), systemClock),
      { message: "not started" },
    );
  });
});
