import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { type Id, parseAddress, parsePrefix } from "../../../../src/core/index.ts";
import { RemoteDriver } from "../../../../src/network/drivers/index.ts";
import { Plugin } from "../../../../src/network/plugin-client/index.ts";

/** Runs `work` against a stub plugin. Requests with no entry in `responses` are logged in `calls`. */
async function withPlugin(
  responses: Readonly<Record<string, object>>,
  work: (driver: RemoteDriver, calls: unknown[]) => Promise<void>,
): Promise<void> {
  const dir = mkdtempSync(join(realpathSync(tmpdir()), "weft-plugins-"));
  const calls: unknown[] = [];
  const server = createServer(async (request, response) => {
    const method = (request.url ?? "").replace("/NetworkDriver.", "");
    const message = request.headers["content-length"] === "0" ? {} : await json(request);
    if (!(method in responses)) calls.push({ method, message });
    response.end(JSON.stringify(responses[method] ?? {}));
  });
  try {
    await once(server.listen(join(dir, "net.sock")), "listening");
    const options = {
      timeoutMs: 10_000,
      onLeak: assert.fail,
      isFinal: false,
      shutdown: new AbortController().signal,
    };
    await work(new RemoteDriver(new Plugin("net", { ...options, dirs: { sockets: dir, specs: [] } })), calls);
  } finally {
    server.close();
    rmSync(dir, { recursive: true });
  }
}

const activation = { "/Plugin.Activate": { Implements: ["NetworkDriver"] } };
const network = { name: "n", options: { color: "red" }, internal: false, ipv4: true, ipv6: true };

test("notifies a global-scope plugin once per host that joins or leaves the cluster", () =>
  withPlugin({ ...activation, GetCapabilities: { Scope: "global" } }, async (driver, calls) => {
    const self = { address: parseAddress("192.0.2.1"), isSelf: true };
    const other = { address: parseAddress("192.0.2.2"), isSelf: false };
    for (const hosts of [[self], [self, other], [self, other], [self]]) await driver.discover(hosts);
    const event = (method: string, Address: string, BindAddress: string, Self: boolean) => ({
      method,
      message: { DiscoveryType: 1, DiscoveryData: { Address, BindAddress, Self } },
    });
    assert.deepEqual(calls, [
      event("DiscoverNew", "192.0.2.1", "192.0.2.1", true),
      event("DiscoverNew", "192.0.2.2", "", false),
      event("DiscoverDelete", "192.0.2.2", "", false),
    ]);
  }));

test("sends no discovery events to a plugin with local connectivity scope", () =>
  withPlugin(
    { ...activation, GetCapabilities: { Scope: "global", ConnectivityScope: "local" } },
    async (driver, calls) => {
      await driver.discover([{ address: parseAddress("192.0.2.1"), isSelf: true }]);
      assert.deepEqual(calls, []);
    },
  ));

test("a plugin can opt out of gateway allocation", () =>
  withPlugin(
    {
      ...activation,
      GetCapabilities: { Scope: "local", GwAllocChecker: true },
      GwAllocCheck: { SkipIPv6: true },
    },
    async (driver) => assert.deepEqual(await driver.checkNetwork(network), { skipGateway: [6] }),
  ));

test("allocates and frees a network through a global plugin, passing the user's options", () =>
  withPlugin({ ...activation, GetCapabilities: { Scope: "global" } }, async (driver, calls) => {
    const id = "7".repeat(64) as Id; // 64 hex digits
    const pools = [
      { family: 4, addressSpace: "all", pool: parsePrefix("10.7.0.0/24"), auxAddresses: {} },
    ] as const;
    assert.equal(await driver.queryScope(), "global");
    assert.deepEqual(await driver.allocateNetwork({ ...network, id, pools }), {});
    await driver.freeNetwork(id);
    const IPv4Data = [{ AddressSpace: "all", Pool: "10.7.0.0/24" }];
    assert.deepEqual(calls, [
      {
        method: "AllocateNetwork",
        message: { NetworkID: id, Options: { color: "red" }, IPv4Data, IPv6Data: [] },
      },
      { method: "FreeNetwork", message: { NetworkID: id } },
    ]);
  }));

test("takes a plugin's scope from its Scope capability, not ConnectivityScope", () =>
  withPlugin(
    { ...activation, GetCapabilities: { Scope: "local", ConnectivityScope: "global" } },
    async (driver) => assert.equal(await driver.queryScope(), "local"),
  ));
