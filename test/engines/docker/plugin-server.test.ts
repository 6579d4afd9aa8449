import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { JoinRequest, portSpecOf } from "../../../src/engines/docker/messages.ts";
import { method, servePlugin } from "../../../src/engines/docker/plugin-server.ts";
import { formatPortSpec } from "../../../src/network/ports/index.ts";
import { call } from "./plugin-call.ts";

test("serves known methods and survives unknown, malformed and truncated requests", async () => {
  const dir = mkdtempSync(join(tmpdir(), "weft-plugin-"));
  const socketPath = join(dir, "plugins/weft.sock");
  const ports = method(JoinRequest, ({ Options }) => ({
    ports: Options.published.map(portSpecOf).map(formatPortSpec),
  }));
  const close = await servePlugin(socketPath, { "NetworkDriver.Join": ports });
  try {
    const mapping = { Proto: 6, Port: 80, HostPort: 0 };
    const maps = [
      mapping,
      { ...mapping, HostPort: 8080, HostPortEnd: 8080 },
      { ...mapping, Proto: 17, HostIP: "::1", HostPort: 53, HostPortEnd: 60 },
    ];
    const join = {
      NetworkID: "n",
      EndpointID: "e".repeat(64),
      SandboxKey: "/s",
      Options: { "com.docker.network.portmap": maps },
    };
    const joined = () => call(socketPath, "NetworkDriver.Join", JSON.stringify(join));
    assert.deepEqual(await joined(), { ports: ["80/tcp", "8080:80/tcp", "[::1]:53-60:80/udp"] });
    assert.deepEqual(await call(socketPath, "constructor", "{}"), {
      Err: "weft does not implement constructor",
    });
    for (const [body, error] of [
      ["{", /JSON/],
      ["{}", /EndpointID/],
      [`"${"x".repeat(1_000_001)}"`, /larger than 1000000 bytes/],
    ] as const) {
      const { Err, Error: other } = (await call(socketPath, "NetworkDriver.Join", body)) as Record<
        string,
        string
      >;
      assert.match(Err ?? "", error);
      assert.equal(other, Err);
    }
    const half = connect(socketPath);
    half.write("POST /NetworkDriver.Join HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{", () =>
      half.destroy(),
    );
    assert.deepEqual(await joined(), { ports: ["80/tcp", "8080:80/tcp", "[::1]:53-60:80/udp"] });
  } finally {
    await close();
  }
  assert.ok(!existsSync(socketPath));
  rmSync(dir, { recursive: true });
});

test("close finishes in-flight requests without waiting for stalled clients", {
  timeout: 60_000,
}, async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-plugin-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const socketPath = join(dir, "weft.sock");
  const work = new EventEmitter();
  const Slow = method(z.unknown(), async () => {
    work.emit("began");
    await once(work, "ends");
    return { done: true };
  });
  const close = await servePlugin(socketPath, { Slow });
  const head = "POST /Slow HTTP/1.1\r\nhost: x\r\n";
  for (const part of ["", head, `${head}content-length: 100\r\n\r\n{`]) {
    const client = connect(socketPath).on("error", () => {}); // the plugin may reset the connection
    t.after(() => client.destroy());
    await new Promise((resolve) => client.write(part, resolve));
  }
  const response = call(socketPath, "Slow", "{}");
  await once(work, "began");
  const closed = close();
  work.emit("ends");
  assert.deepEqual(await response, { done: true });
  await closed;
});

test("keeps idle connections open without a timeout", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-plugin-"));
  const socketPath = join(dir, "weft.sock");
  t.after(await servePlugin(socketPath, {}));
  t.after(() => rmSync(dir, { recursive: true }));
  const client = connect(socketPath);
  client.write("POST /Unknown HTTP/1.1\r\nhost: x\r\n\r\n");
  const response = String(await once(client, "data"));
  client.destroy();
  assert.match(response, /Connection: keep-alive/);
  assert.doesNotMatch(response, /Keep-Alive: timeout/);
});
