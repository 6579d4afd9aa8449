import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { routes } from "../../src/api/http/routes/index.ts";
import { Attach } from "../../src/api/index.ts";
import { checkOwner, statusOf } from "../../src/containers/index.ts";
import { fakeService } from "../api/fake-service.ts";
import { dockerTest } from "../engines/docker/docker-fixture.ts";
import { engineTest } from "../engines/engine-fixture.ts";

/** The suggested command for each route that takes a container, or undefined if the route is allowed. */
const expected: Readonly<Record<string, string | undefined>> = {
  container: undefined,
  capture: undefined,
  containerStream: undefined, // port forwarding works, so exec and attach are checked inside the channel
  startContainer: "start",
  stopContainer: "stop",
  restartContainer: "restart",
  killContainer: "kill",
  removeContainer: "rm",
  waitContainer: "wait",
  attachContainer: "attach",
  containerProcesses: "top",
  logs: "logs",
  connect: "network connect",
  disconnect: "network disconnect",
};

engineTest(
  "every container route works on an engine's container or suggests the engine's command",
  async (host) => {
    const Netns = join(host.root, "netns-1");
    writeFileSync(Netns, "");
    await host.createNetwork("app");
    await host.engines.addEngine({ Name: "podman", Socket: host.socket });
    await host.engines.createAttachment(
      Attach.parse({ Container: "c1", Name: "web", Netns, Endpoint: { Network: "app" } }),
    );
    await host.engines.refreshLabels();
    const service = { ...fakeService().service, checkOwner: checkOwner.bind(undefined, host.containers) };
    const relevant = routes.filter(({ path }) => /\{container\}|connect$/.test(path));
    assert.deepEqual(relevant.map(({ operation }) => operation).sort(), Object.keys(expected).sort());
    for (const { operation, path, run } of relevant) {
      const reference = path.includes("{network}") ? "app" : "web";
      const input = {
        reference,
        query: {},
        body: { Container: "web" },
        signal: AbortSignal.abort(),
      };
      const message = `container web is managed by podman. Use podman ${expected[operation]} instead`;
      if (expected[operation] === undefined) await run(service, input);
      else assert.throws(() => run(service, input), { code: "ENGINE_OWNED", message });
    }
    rmSync(Netns);
    assert.doesNotThrow(() => service.checkOwner("web", "rm"), "a leftover record can be removed");
  },
);

dockerTest("shows a Docker container as running, and suggests Docker's command", async (docker, host) => {
  await docker.connect();
  assert.equal(statusOf(host.containers.registry.find("docker-a1")), "running");
  assert.throws(() => checkOwner(host.containers, "docker-a1", "exec"), /Use docker exec instead$/);
});
