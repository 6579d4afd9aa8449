import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { routes } from "../../../src/api/http/routes/index.ts";
import type { StackChange } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { until } from "../../e2e/until.ts";
import { type AllOperations, collectAll, fakeService } from "../fake-service.ts";
import { connectTo, rawRequest, type TestServer, withServer } from "../http-fixture.ts";

/**
 * Operations that don't change a secret, run a command in an existing container, read or rotate a token,
 * forward a port, or export or import data. Every other route must declare `sensitive`.
 */
const ordinaryOperations = `
  ping version info drift repair doctor plan events metrics trace traceInbound stats pingNodes
  clusterDoctor clusterBundle clusterEngines clusterContainers clusterStats createNetwork networks
  pruneNetworks network removeNetwork connect disconnect exposeNetwork unexposeNetwork applyPolicies
  policies policy removePolicies policyMatrix flows createContainer containers container removeContainer
  startContainer stopContainer killContainer restartContainer waitContainer containerProcesses logs images
  image pullImage importImage loadImages tagImage removeImage pruneImages checkAuth uploadImage lookUpImage imageSource
  createVolume volumes volume removeVolume pruneVolumes clusterVolumes releaseVolume removeNodeVolume
  volumeMoves cancelVolumeMove initCluster joinCluster leaveCluster cluster updateCluster clusterKeys nodes
  node updateNode removeNode secrets secret createConfig configs config removeConfig services service tasks
  problems webhooks testWebhook
  clusterTasks serviceProgress drainProgress rebalance serviceLogs rollbackService restartService
  removeService engines addEngine removeEngine createAttachment removeAttachment openapi
  capacity clusterCapacity diskUsage prune triggerService stacks stackHistory deployProgress cancelDeploy`
  .trim()
  .split(/\s+/);

const uid = 1234;
const secret = { Name: "password", Data: btoa("canary") };

/** Returns the fields that vary between the log lines written during `act`. */
async function logged(act: (server: TestServer) => Promise<unknown>, overrides: Partial<AllOperations> = {}) {
  const lines: Record<string, unknown>[] = [];
  const run = async (server: TestServer) => {
    await act(server);
    for (const { fields, message } of server.log.filter(({ level }) => level === "info")) {
      const { component, uid: caller, ...rest } = JSON.parse(JSON.stringify(fields));
      assert.deepEqual([message, component, caller], ["sensitive request", "audit", uid]);
      lines.push(rest);
    }
  };
  await withServer(fakeService(overrides).service, run, { peerUid: () => uid });
  return lines;
}

test("every route is classified as either sensitive or ordinary", () => {
  const unlogged = routes.filter(({ sensitive }) => sensitive === undefined);
  assert.deepEqual(unlogged.map(({ operation }) => operation).sort(), ordinaryOperations.toSorted());
});

test("logs changes to secrets by name, but not reads or configs", async () => {
  const lines = await logged(async ({ client }) => {
    await client.createSecret(secret);
    await client.secret("password");
    await client.createConfig(secret);
    await client.removeSecret("password");
  });
  assert.deepEqual(lines, [
    { operation: "createSecret", target: "password", outcome: "ok" },
    { operation: "removeSecret", target: "password", outcome: "ok" },
  ]);
});

test("logs the secrets that a stack deploy or removal changed, but not a dry run", async () => {
  const changes: readonly StackChange[] = [
    { Kind: "secret", Name: "new", Action: "created" },
    { Kind: "secret", Name: "same", Action: "unchanged" },
    { Kind: "config", Name: "site", Action: "created" },
  ];
  const lines = await logged(
    async ({ client }) => {
      await client.deployStack("app", { Services: [], Secrets: [secret], DryRun: true });
      await client.deployStack("app", { Services: [], Secrets: [secret] });
      await client.removeStack("app");
    },
    { deployStack: async () => changes, removeStack: async () => changes },
  );
  assert.deepEqual(lines, [
    { operation: "deployStack", target: "app", secrets: ["new"], outcome: "ok" },
    { operation: "removeStack", target: "app", secrets: ["new"], outcome: "ok" },
  ]);
});

test("logs a service change only if it stores registry credentials", async () => {
  const AuthConfigs = [{ Registry: "docker.io", Username: "me", Password: "canary" }];
  const lines = await logged(async ({ client }) => {
    for (const WithRegistryAuth of [false, true]) {
      const Registries = { AuthConfigs, WithRegistryAuth };
      const request = { Name: "web", Container: { Command: { Image: "nginx" } }, Registries };
      await client.createService(request);
      await client.updateService("web", request, { version: 1 });
    }
  });
  assert.deepEqual(lines, [
    { operation: "createService", target: "web", registryAuth: true, outcome: "ok" },
    { operation: "updateService", target: "web", registryAuth: true, outcome: "ok" },
  ]);
});

test("logs which token was read, but not the token", async () => {
  assert.deepEqual(await logged(({ client }) => client.joinToken({ role: "manager", rotate: true })), [
    { operation: "joinToken", target: "manager", rotate: true, outcome: "ok" },
  ]);
});

test("logs a stream when it starts, with the task that it reached", async () => {
  const head = "POST /v1/tasks/web/stream HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: weft-channel\r\n\r\n";
  const lines = await logged(
    async ({ socketPath }) => {
      const socket = await connectTo(socketPath);
      socket.write(head);
      await once(socket, "data");
      socket.destroy();
    },
    { taskStream: async () => ({ peer: "task web.1 on west", take: () => {} }) },
  );
  assert.deepEqual(lines, [
    { operation: "taskStream", target: "web", peer: "task web.1 on west", outcome: "started" },
  ]);
});

test("logs only the error code of an invalid or refused request", async () => {
  const refusal = new WeftError("NOT_A_MANAGER", "canary");
  const failingStream = { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(refusal) }) };
  const lines = await logged(
    async ({ client, socketPath }) => {
      await rawRequest(socketPath, "POST", "/v1/secrets", '{"canary": 1}');
      await assert.rejects(client.createSecret(secret));
      await assert.rejects(collectAll(client.backup()));
    },
    { createSecret: () => Promise.reject(refusal), backup: () => failingStream },
  );
  assert.deepEqual(lines, [
    { operation: "createSecret", outcome: "INVALID_REQUEST" },
    { operation: "createSecret", target: "password", outcome: "NOT_A_MANAGER" },
    { operation: "backup", outcome: "NOT_A_MANAGER" },
  ]);
});

test("truncates a long name", async () => {
  const [line] = await logged(({ client }) => client.createSecret({ ...secret, Name: "x".repeat(5000) }));
  assert.equal(line?.target, "x".repeat(256));
});

test("logs the UID from the kernel, even if the caller disconnects before the response", async () => {
  let finish = () => {};
  const { service, calls } = fakeService({
    removeSecret: () =>
      new Promise((resolve) => {
        finish = resolve;
      }),
  });
  await withServer(service, async ({ socketPath, server, log }) => {
    const socket = await connectTo(socketPath);
    socket.write("DELETE /v1/secrets/password HTTP/1.1\r\n\r\n");
    await until("the request is running", () => calls.length > 0);
    socket.destroy();
    await until("the connection has closed", () => server.connections === 0);
    finish();
    await until("the request is logged", () => log.some(({ fields }) => fields.uid === process.getuid?.()));
  });
});
