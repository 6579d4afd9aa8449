import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { ExecCreate } from "../../../src/api/index.ts";
import { type TaskTargetDeps, taskTarget } from "../../../src/services/exec/task-target.ts";
import { Services } from "../../../src/services/index.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { FakeProcess } from "./fake-target.ts";

test("allows exec only into tasks that are running on the local node", async () => {
  const fixture = await ServiceFixture.create(2);
  await fixture.serve("web", { Replicas: 2 });
  const [[remote = ""] = [], [local = ""] = []] = fixture.tasks();
  using child = spawn("sleep", ["1000"]);
  const depsWith = (pid: number | undefined) => {
    const container: object = { pid, execAttached: async () => new FakeProcess() };
    const executors: object = { runtime: { find: async () => container }, engine: {} };
    return { node: fixture.host(2).node, executors, agent: { sessions: new Map() } } as TaskTargetDeps; // no other executor methods are used
  };
  const stopped = { code: "TASK_NOT_RUNNING" };
  const program = ExecCreate.parse({ Args: ["sh"] });
  await assert.rejects(taskTarget(depsWith(child.pid), remote), stopped);
  await assert.rejects(taskTarget(depsWith(undefined), local), stopped);
  const exiting = await taskTarget(depsWith(child.pid), local);
  const running = await taskTarget(depsWith(process.pid), local);
  await exiting.exec(program, undefined);
  child.kill();
  await once(child, "exit");
  await assert.rejects(exiting.connect(80), stopped);
  await assert.rejects(taskTarget(depsWith(child.pid), local), stopped);
  await fixture.cluster.during(Services.of(fixture.manager).remove("web"));
  await fixture.pass(1);
  await assert.rejects(running.exec(program, undefined), stopped);
});
