import assert from "node:assert/strict";
import type { LogQuery } from "../../../src/api/index.ts";
import { anonymousVolumeDir, Launcher } from "../../../src/containers/runtime/index.ts";
import { systemClock, taskLabel } from "../../../src/core/index.ts";
import { RuntimeExecutor } from "../../../src/services/index.ts";
import { containerTest, noImage, withCommand } from "../../containers/container-fixture.ts";
import { taskRecord } from "./agent-fixture.ts";

const { signal } = new AbortController();

containerTest(
  "the built-in runtime starts a task, finds it by label, reads its logs and removes it",
  async (fixture) => {
    const queries: unknown[] = [];
    const host = {
      attachContainer: () => assert.fail(),
      waitContainer: () => assert.fail(),
      async *logs(_id: string, { tail, since, follow }: LogQuery) {
        queries.push({ tail, since, follow });
        yield Buffer.from("2026-01-01T00:00:00Z stderr F one\n");
      },
    };
    const { registry, manager } = fixture;
    const executor = new RuntimeExecutor({
      volumes: {
        existing: () => [],
        createVolume: () => assert.fail(),
        deleteVolume: () => assert.fail(),
        tryMount: () => assert.fail(),
      },
      registry,
      manager,
      host,
      clock: systemClock,
      images: {
        find: noImage,
        pull: async (request) => {
          assert.equal(request.isForTask, true);
          throw new Error("registry is down");
        },
        loadShipped: () => assert.fail(),
        unusedTaskImages: () => [],
      },
      launcher: new Launcher({ root: "/not/there" }),
    });
    const Mounts = [
      { Type: "volume", Target: "/data/" },
      { Type: "tmpfs", Target: "/tmp" },
    ];
    const Container = {
      Command: { Args: ["serve"], Mounts },
      NetworkMode: "bridge",
      Labels: { [taskLabel]: "t1" },
    };
    const task = taskRecord({}, { Container, Ports: [{ Published: 8080, Target: 80, Mode: "host" }] });
    await assert.rejects(executor.pull("box", undefined, signal), /registry is down/);
    await executor.start(task);
    await manager.createContainer(withCommand("other"), { start: true });
    assert.deepEqual(
      [await executor.tasks(), await executor.find("t2"), fixture.record("web.1").config.Ports],
      [["t1"], undefined, [{ protocol: "tcp", port: 80, hostPorts: { first: 8080, last: 8080 } }]],
    );

    const container = (await executor.find("t1")) ?? assert.fail();
    assert.deepEqual([typeof container.pid, container.endpoints().length], ["number", 1]);
    const request = {
      id: task.id,
      service: task.service,
      manager: task.id,
      tail: 5,
      since: 1500,
      follow: true,
    };
    const lines = (await Array.fromAsync(container.output(request, signal))).flat();
    assert.deepEqual(
      [lines, queries],
      [
        [{ time: "2026-01-01T00:00:00Z", stream: "stderr", text: Buffer.from("one\n") }],
        [{ tail: 5, since: "1", follow: true }],
      ],
    );

    await container.stop(signal);
    assert.deepEqual(
      [typeof (await container.wait(signal)), (await executor.find("t1"))?.pid],
      ["number", undefined],
    );
    const directory = anonymousVolumeDir(`/not/there/containers/${fixture.record("web.1").id}`, "/data/");
    assert.deepEqual((await executor.find("t1"))?.volumes(), [
      { target: "/data", directory, isAnonymous: true },
    ]);
    await container.remove();
    assert.deepEqual(await executor.tasks(), []);
  },
);
