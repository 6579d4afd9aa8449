import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { localTask } from "../../../src/services/agent/local-tasks.ts";
import { AgentFixture, taskRecord } from "./agent-fixture.ts";

const Mounts = [{ Type: "volume" as const, Source: "data", Target: "/data" }];
const killed = (seconds: number) => `shutdown: killed after ${seconds}s while still shutting down`;

/** Asks a running task to stop at 10 s, so that it gets its stop signal at 12 s. */
async function stopping(settings = {}, { isWriter = true, handlesSignals = true } = {}) {
  const fixture = await AgentFixture.create();
  const Command = { Args: ["serve"], Mounts: isWriter ? Mounts : [] };
  const task = taskRecord(
    { status: { storage: isWriter ? ["local"] : [] } },
    { Container: { Command, Networks: [{ Network: "front" }], ...settings } },
  );
  fixture.handlesSignals = handlesSignals;
  await fixture.putTask(task);
  fixture.agent.start();
  await fixture.after(10_000);
  const running = localTask(fixture.records, task.id) ?? assert.fail();
  await fixture.putTask(running, { spec: { desiredState: "shutdown" } });
  const events = (await fixture.after(3000)).slice(1);
  return { fixture, events, container: fixture.containers.get(task.id) ?? assert.fail() };
}

test("lets a writer take longer than ten seconds", async () => {
  const { fixture, events, container } = await stopping();
  assert.deepEqual([events, await fixture.after(287_000)], [["12000 SIGTERM"], []]);
  container.exit(0);
  assert.deepEqual(await fixture.after(60_000), ["300000 shutdown"]);
});

for (const [what, settings, seconds] of [
  ["five minutes", {}, 300],
  ["a shorter grace period", { StopTimeout: 3 }, 3],
  ["a longer grace period", { StopTimeout: 900 }, 900],
  ["a grace period that equals the default", { StopTimeout: 10, IsStopTimeoutSet: true }, 10],
] as const)
  test(`kills a writer after ${what}, and reports that`, async () => {
    const { fixture } = await stopping(settings);
    const at = 12_000 + seconds * 1000;
    assert.deepEqual(await fixture.after(1_000_000), [`${at} SIGKILL`, `${at} ${killed(seconds)}`]);
  });

for (const [what, settings, traits] of [
  ["a task without storage", {}, { isWriter: false }],
  ["a writer without a signal handler", {}, { handlesSignals: false }],
  ["a writer with a grace period of zero", { StopTimeout: 0 }, {}],
] as const)
  test(`leaves ${what} to the engine's own stop`, async () => {
    assert.deepEqual((await stopping(settings, traits)).events, ["12000 stop", "12000 shutdown"]);
  });

test("kills a writer whose handler has removed itself after ten seconds, and reports nothing", async () => {
  const { fixture } = await stopping();
  fixture.handlesSignals = false;
  assert.deepEqual(await fixture.after(60_000), ["22000 SIGKILL", "22000 shutdown"]);
});

test("neither repeats the signal nor restarts the clock after a restart of the daemon", async () => {
  const { fixture } = await stopping();
  await fixture.after(100_000);
  fixture.restartAgent();
  assert.deepEqual(await fixture.after(600_000), [
    "113000 weight 0",
    "312000 SIGKILL",
    `312000 ${killed(300)}`,
  ]);
});

test("reports a kill that the previous daemon couldn't", async () => {
  const { fixture } = await stopping();
  fixture.faults.manager = new WeftError("MANAGER_UNREACHABLE", "no manager");
  await fixture.after(387_000);
  fixture.restartAgent();
  fixture.faults.manager = undefined;
  assert.deepEqual(await fixture.after(10_000), [`400000 ${killed(300)}`]);
});
