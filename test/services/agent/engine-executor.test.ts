import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { Attach, ContainerCreate } from "../../../src/api/index.ts";
import { newId, systemRandom, taskLabel } from "../../../src/core/index.ts";
import type { HostEngines } from "../../../src/engines/index.ts";
import { EngineExecutor } from "../../../src/services/agent/engine-executor.ts";
import { RuntimeExecutor, type RuntimeExecutorInit } from "../../../src/services/agent/runtime-executor.ts";
import type { FilledTask } from "../../../src/services/model/placeholders.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { dockerTest } from "../../engines/docker/docker-fixture.ts";
import { engineTest } from "../../engines/engine-fixture.ts";

function taskOn(...networks: readonly string[]): FilledTask {
  const container = ContainerCreate.parse({
    Command: { Args: ["sleep"] },
    Networks: networks.map((Network) => ({ Network })),
  });
  // The executor reads only these task fields.
  return {
    name: "web.1",
    spec: {},
    container,
    ports: [],
    image: { Name: "box", Volumes: [] },
  } as unknown as FilledTask;
}

dockerTest(
  "enables port publishing on every task network and rejects a conflicting Docker network",
  async (_docker, host) => {
    host.engine.networks.set("1", { Name: "alike", Driver: "bridge", IPAM: { Config: [] } });
    for (const name of ["alike", "back"]) await host.createNetwork(name);
    const executor = new EngineExecutor(host.engines, host.controller, { tryMount: async () => {} });
    await assert.rejects(executor.start(taskOn("app", "alike")), /cannot create network alike in Docker/);
    await executor.start(taskOn("app", "back"));
    const marked = { DriverOpts: { "weft.publish": "true", "weft.name": "web.1" } };
    const [created, connected] = host.engine.bodies;
    assert.deepEqual(
      [created?.NetworkingConfig, connected?.EndpointConfig],
      [{ EndpointsConfig: { app: marked } }, marked],
    );
  },
);

dockerTest("passes a task's static IPs to the engine for each network", async (_docker, host) => {
  await host.createNetwork("back");
  const task = taskOn();
  const Networks = [
    { Network: "app", IPv4Address: "10.0.0.5" },
    { Network: "back", IPv6Address: "fd00::5" },
  ];
  await new EngineExecutor(host.engines, host.controller, { tryMount: async () => {} }).start({
    ...task,
    container: { ...task.container, Networks },
  });
  const DriverOpts = { "weft.publish": "true", "weft.name": "web.1" };
  const [created, connected] = host.engine.bodies;
  assert.deepEqual(
    [created?.NetworkingConfig, connected?.EndpointConfig],
    [
      { EndpointsConfig: { app: { DriverOpts, IPAMConfig: { IPv4Address: "10.0.0.5" } } } },
      { DriverOpts, IPAMConfig: { IPv6Address: "fd00::5" } },
    ],
  );
});

dockerTest("the built-in runtime ignores tasks run by an external engine", async (_docker, host) => {
  const Labels = { [taskLabel]: "t1" };
  await host.engines.createAttachment(
    Attach.parse({
      Container: "c1",
      Name: "web",
      Netns: "/run/netns/web",
      Labels,
      Endpoint: { Network: "app" },
    }),
  );
  const { registry, manager } = host.containers;
  const executor = new RuntimeExecutor({ registry, manager } as RuntimeExecutorInit); // the rest is needed only once a task is found
  assert.deepEqual([await executor.tasks(), await executor.find("t1")], [[], undefined]);
});

dockerTest("ignores a user's container even if it has a task label", async (_docker, host) => {
  const [own, copied] = ["a".repeat(64), "b".repeat(64)];
  const container = (name: string, task: string) => ({
    Id: name,
    Names: [`/${name}`],
    Labels: { [taskLabel]: task },
  });
  host.engine.listed = [
    container("mine", copied),
    container("odd.abc", "abc"),
    container("web.1.aaaaaaaaaaaa", own),
  ];
  assert.deepEqual(
    await new EngineExecutor(host.engines, host.controller, { tryMount: async () => {} }).tasks(),
    [own],
  );
});

engineTest("does not treat Podman tasks as removed while the Podman socket is missing", async (host) => {
  await host.createNetwork("app");
  const podmanSocket = "/not/there";
  const executor = new EngineExecutor({ podmanSocket } as HostEngines, host.controller, {
    tryMount: async () => {},
  }); // only `podmanSocket` is read
  const serve = (name: string) =>
    host.controller
      .sandbox(name)
      .endpoints()[0]
      ?.setBackend({ service: newId(systemRandom), weight: 1 });
  await host.controller.createSandbox("own", { endpoints: [{ network: host.controller.network("app") }] });
  await serve("own");
  await host.engines.createAttachment(
    Attach.parse({ Container: "c1", Name: "web", Netns: "/run/netns/web", Endpoint: { Network: "app" } }),
  );
  assert.deepEqual(await executor.tasks(), [], "neither container is a Podman task");
  await serve("web");
  await assert.rejects(executor.tasks(), /its socket \/not\/there is missing/);
  await assert.rejects(executor.find("t1"), { code: "ENGINE" });
});

test("assumes that an unadded Docker has no volumes only if it isn't running", async (t) => {
  const dockerSocket = join(temporaryDir(t), "docker.sock");
  // Listing volumes uses only the socket path.
  const executor = new EngineExecutor({ dockerSocket } as HostEngines, {} as never, {} as never);
  assert.deepEqual(await executor.unaddedVolumes(), []);
  const server = createServer((socket) => socket.destroy());
  t.after(() => server.close());
  await once(server.listen(dockerSocket), "listening");
  await assert.rejects(executor.unaddedVolumes(), { code: "ENGINE" });
});
