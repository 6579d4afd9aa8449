import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { ExecCreate } from "../../src/api/index.ts";
import { type TaskParts, taskTarget } from "../../src/channels/task-target.ts";
import { Services } from "../../src/services/index.ts";
import { ServiceScene } from "../cluster/node/service-scene.ts";
import { FakeProcess } from "./fake-target.ts";

test("rejects streams to tasks that are remote, not running or being shut down", async () => {
  const scene = await ServiceScene.create(2);
  await scene.serve("web", { Replicas: 2 });
  const [[foreign = ""] = [], [own = ""] = []] = scene.tasks();
  const command = spawn("sleep", ["1000"]);
  const partsWith = (pid: number | undefined) => {
    const container: object = { pid, execAttached: async () => new FakeProcess() };
    const executors: object = { runtime: { find: async () => container }, engine: {} };
    return { node: scene.host(2).node, executors } as TaskParts; // no other executor methods are used
  };
  const stopped = { code: "TASK_NOT_RUNNING" };
  const program = ExecCreate.parse({ Args: ["sh"] });
  try {
    await assert.rejects(taskTarget(partsWith(command.pid), foreign), stopped);
    await assert.rejects(taskTarget(partsWith(undefined), own), stopped);
    const ending = await taskTarget(partsWith(command.pid), own);
    const lasting = await taskTarget(partsWith(process.pid), own);
    await ending.exec(program, undefined);
    command.kill();
    await once(command, "exit");
    await assert.rejects(ending.connect(80), stopped);
    await assert.rejects(taskTarget(partsWith(command.pid), own), stopped);
    await scene.cluster.during(Services.of(scene.manager).remove("web"));
    await scene.pass(1);
    await assert.rejects(lasting.exec(program, undefined), stopped);
  } finally {
    command.kill();
  }
});
