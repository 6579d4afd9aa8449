import "reflect-metadata";
import assert from "node:assert/strict";
import { KeyObject, webcrypto } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type RequestListener, type Server } from "node:http";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { SubjectAlternativeNameExtension, X509CertificateGenerator } from "@peculiar/x509";
import type { WeftError } from "../../../src/core/index.ts";
import { Plugin, type PluginOptions } from "../../../src/network/plugin-client/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

let root = "";
const servers: Pick<Server, "close">[] = [];
const leaks: WeftError[] = [];
beforeEach(() => {
  root = mkdtempSync(join(realpathSync(tmpdir()), "weft-plugins-"));
  mkdirSync(join(root, "run"));
});
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
  leaks.splice(0);
  rmSync(root, { recursive: true });
});

const plugin = (options: Partial<PluginOptions> = {}) =>
  new Plugin("net", {
    dirs: { sockets: join(root, "run"), specs: [root] },
    timeoutMs: 10_000,
    onLeak: (error) => leaks.push(error),
    isFinal: false,
    shutdown: new AbortController().signal,
    ...options,
  });

async function listen(server: Server | https.Server, where: string | number): Promise<number> {
  servers.push(server);
  await once(server.listen(where), "listening");
  return typeof where === "string" ? 0 : (server.address() as AddressInfo).port; // a TCP server's address
}

/** Handles Plugin.Activate and passes all other requests to `handler`. */
function withActivation(handler: RequestListener): RequestListener {
  return (request, response) => {
    if (request.url === "/Plugin.Activate") response.end('{"Implements": ["NetworkDriver"]}');
    else handler(request, response);
  };
}

const echo = withActivation(async (request, response) => {
  let text = "";
  for await (const part of request) text += part;
  response.end(JSON.stringify({ method: request.url, accept: request.headers.accept, text }));
});

test("sends Docker-compatible requests to a plugin over TCP", async () => {
  const port = await listen(createServer(echo), 0);
  writeFileSync(join(root, "net.spec"), `tcp://127.0.0.1:${port}`);
  assert.deepEqual(await plugin().call("NetworkDriver.Join", { a: 1 }), {
    method: "/NetworkDriver.Join",
    accept: "application/vnd.docker.plugins.v1.2+json",
    text: '{"a":1}',
  });
});

/** Writes a self-signed certificate for 127.0.0.1 and returns it with its key. */
async function writeCertificate(name: string): Promise<{ readonly cert: string; readonly key: string }> {
  const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: `CN=${name}`,
    keys,
    extensions: [new SubjectAlternativeNameExtension([{ type: "ip", value: "127.0.0.1" }])],
  });
  const cert = certificate.toString("pem");
  writeFileSync(join(root, name), cert);
  return { cert, key: KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" }).toString() };
}

test("verifies a plugin's TLS certificate against the configured CA", async () => {
  const own = await writeCertificate("own.pem");
  await writeCertificate("other.pem");
  const port = await listen(https.createServer(own, echo), 0);
  const attempt = (tls: object) => {
    writeFileSync(
      join(root, "net.json"),
      JSON.stringify({ Addr: `tcp://127.0.0.1:${port}`, TLSConfig: tls }),
    );
    return plugin().activate("NetworkDriver");
  };
  await attempt({ CAFile: join(root, "own.pem") });
  await assert.rejects(attempt({}), { code: "PLUGIN_UNREACHABLE", message: /self.signed certificate/ });
  await attempt({ InsecureSkipVerify: true });
  await attempt({ CAFile: join(root, "other.pem"), InsecureSkipVerify: true });
  await assert.rejects(attempt({ CAFile: join(root, "other.pem") }), {
    code: "PLUGIN_UNREACHABLE",
    message: /^Plugin\.Activate request to plugin net failed: .*self.signed certificate/,
  });
});

test("rejects a response that exceeds the size limit", async () => {
  const handler = withActivation((_request, response) => {
    const more = () => void response.write("x".repeat(100_000), (error) => error ?? more());
    more();
  });
  await listen(createServer(handler), join(root, "run/net.sock"));
  await assert.rejects(plugin().call("NetworkDriver.Join", {}), {
    message: "NetworkDriver.Join request to plugin net failed: the message is larger than 1048576 bytes",
  });
});

test("cancels a plugin request when the caller aborts", async () => {
  const caller = new AbortController();
  await listen(createServer(withActivation(() => caller.abort())), join(root, "run/net.sock"));
  await assert.rejects(plugin().call("NetworkDriver.Join", {}, { signal: caller.signal }), {
    code: "ABORTED",
    message: "NetworkDriver.Join request to plugin net was aborted",
  });
});

test("tolerates a 404 only for optional methods", async () => {
  const handler = withActivation((_request, response) => response.writeHead(404).end("404 page not found"));
  await listen(createServer(handler), join(root, "run/net.sock"));
  assert.deepEqual(await plugin().call("NetworkDriver.Leave", {}, { optional: true }), {});
  await assert.rejects(plugin().call("NetworkDriver.Leave", {}), {
    message: /with status 404 and body "404 page/,
  });
});

test("discovers a plugin that starts late or changes its address", async () => {
  const late = plugin();
  await assert.rejects(late.activate("NetworkDriver"), { code: "DRIVER_NOT_FOUND" });
  const first = createServer(echo);
  await listen(first, join(root, "run/net.sock"));
  await late.activate("NetworkDriver");
  await assert.rejects(late.activate("IpamDriver"), {
    message: "plugin net does not implement IpamDriver",
  });
  first.close(); // also removes the socket
  await assert.rejects(late.call("NetworkDriver.Join", {}), { code: "PLUGIN_UNREACHABLE" });
  const port = await listen(createServer(echo), 0);
  writeFileSync(join(root, "net.spec"), `tcp://127.0.0.1:${port}`);
  await late.call("NetworkDriver.Join", {});
});

test("reports a resource leak when a plugin cleanup call fails permanently", async () => {
  await assert.rejects(plugin().undo("NetworkDriver.Leave", {}), { code: "DRIVER_NOT_FOUND" });
  assert.equal(leaks.length, 0);
  await plugin({ isFinal: true }).undo("NetworkDriver.Leave", {});
  const handler = withActivation((_request, response) =>
    response.writeHead(500).end('{"Err": "no\u001b[31m such"}'),
  );
  await listen(createServer(handler), join(root, "run/net.sock"));
  await plugin().undo("NetworkDriver.Leave", {});
  assert.deepEqual(
    leaks.map(({ code }) => code),
    ["DRIVER_NOT_FOUND", "INVALID_DRIVER_RESPONSE"],
  );
});

test("gives up connecting to an unreachable plugin before the kernel's own timeout", () =>
  withNetns(1, ([host]) => {
    host.exec("ip", "link", "add", "silent", "type", "veth", "peer", "name", "peer");
    host.exec("ip", "address", "add", "10.0.0.1/24", "dev", "silent");
    for (const link of ["silent", "peer"]) host.exec("ip", "link", "set", link, "up");
    writeFileSync(join(root, "net.spec"), "tcp://10.0.0.2:80");
    const program = `
      import { Plugin } from ${JSON.stringify(new URL("../../../src/network/plugin-client/index.ts", import.meta.url).href)};
      const dirs = { sockets: "/none", specs: [${JSON.stringify(root)}] };
      const shutdown = new AbortController().signal;
      const plugin = new Plugin("net", { dirs, timeoutMs: 60_000, shutdown });
      await plugin.activate("NetworkDriver").catch((error) => console.log(error.message));`;
    const output = host.exec(process.execPath, "--input-type=module", "-e", program);
    assert.equal(output, "Plugin.Activate request to plugin net failed: connection timed out\n");
  }));
