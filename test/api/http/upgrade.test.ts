import assert from "node:assert/strict";
import { once } from "node:events";
import type { Duplex } from "node:stream";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { until } from "../../e2e/until.ts";
import { fakeService } from "../fake-service.ts";
import { connectTo, rawRequest, readToEnd, withServer } from "../http-fixture.ts";

const head = "POST /v1/tasks/web/stream HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: weft-channel\r\n\r\n";
const echo = fakeService({
  taskStream: async () => ({ peer: "task wéb\r\n", take: (connection) => void connection.pipe(connection) }),
}).service;

test("preserves data that arrives together with the HTTP upgrade request", () =>
  withServer(echo, async ({ socketPath, server }) => {
    const socket = await connectTo(socketPath);
    let received = "";
    socket.on("data", (chunk) => {
      received += chunk;
    });
    socket.write(`${head}early`);
    await until("the echo is received", () => received.endsWith("\r\n\r\nearly"));
    assert.match(received, /^HTTP\/1.1 101 .*Upgrade: weft-channel\r\nweft-peer: task%20w%C3%A9b%0D%0A\r\n/s);
    await Promise.all([server.close(600_000), once(socket, "close")]);
  }));

test("returns a normal HTTP error and closes the connection when an upgrade is rejected", () => {
  const { service } = fakeService({
    taskStream: () => Promise.reject(new WeftError("TASK_NOT_RUNNING", "no")),
  });
  return withServer(service, async ({ socketPath, client }) => {
    await assert.rejects(client.taskStream("web"), { code: "TASK_NOT_RUNNING", message: "no" });
    const socket = await connectTo(socketPath);
    socket.write(head);
    assert.match(await readToEnd(socket), /^HTTP\/1.1 409 /);
  });
});

test("aborts a pending upgrade and closes the socket when the client disconnects", async () => {
  let taken: Duplex | undefined;
  const take = (connection: Duplex) => {
    taken = connection;
  };
  const { service, calls } = fakeService({
    taskStream: (_name, signal) => once(signal, "abort").then(() => ({ peer: "", take })),
  });
  await withServer(service, async ({ socketPath }) => {
    const socket = await connectTo(socketPath);
    socket.write(head);
    await until("the upgrade is pending", () => calls.length > 0);
    socket.destroy();
    await until("the handler receives the closed connection", () => taken?.destroyed === true);
  });
});

test("upgrades a connection only if the route and the Upgrade headers are correct", () =>
  withServer(echo, async ({ socketPath }) => {
    const h2c = { Connection: "Upgrade", Upgrade: "h2c" };
    for (const headers of [{}, h2c, { Upgrade: "weft-channel" }])
      assert.match(
        (await rawRequest(socketPath, "POST", "/v1/tasks/web/stream", undefined, headers)).text,
        /headers are required/,
      );
    assert.equal((await rawRequest(socketPath, "GET", "/v1/networks", undefined, h2c)).status, 200);
    const { status, text } = await rawRequest(socketPath, "POST", "/v1/networks", '{"Name":"web"}', h2c);
    assert.deepEqual([status, /an Upgrade request cannot have a body/.test(text)], [400, true]);
  }));

test("closes the connection if an upgrade is pipelined behind a pending request", () => {
  const { service, calls } = fakeService({ doctor: () => new Promise(() => {}) });
  return withServer(service, async ({ socketPath }) => {
    const socket = await connectTo(socketPath);
    socket.write(`GET /v1/doctor HTTP/1.1\r\n\r\n${head}`);
    assert.equal(await readToEnd(socket), "");
    assert.ok(!calls.some(([operation]) => operation === "taskStream"));
  });
});
