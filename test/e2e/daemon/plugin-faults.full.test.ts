import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { type PluginFault, TestPlugin } from "../../support/peers/plugin.ts";
import { linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** A fault to inject into a plugin method, and the error that the user should see. */
type Case = readonly [method: string, misdeed: Omit<PluginFault, "method">, message: RegExp];

/** Faults that apply to any method for which weft already has an ID to roll back with. */
const commonFaults = (method: string): readonly Case[] => [
  [
    method,
    { text: '{"Err":' },
    /answered \S+ with status 200 and "{\\"Err\\":", where it should be a JSON object/,
  ],
  [method, { text: "[7]" }, /answered \S+ with status 200 and "\[7\]", where/],
  [method, { text: '{"Err": "no more cables", "Error": "no more cables"}' }, /refused \S+: no more cables/],
  [method, { how: "hangs" }, /failed at \S+: it did not answer within 1 s/],
];

const networkFaults: readonly Case[] = [
  ["Plugin.Activate", { text: "%%%" }, /answered Plugin\.Activate with status 200 and "%%%"/],
  ["Plugin.Activate", { answer: { Implements: 7 } }, /plugin \S+ is there, but it is no NetworkDriver/],
  [
    "IpamDriver.RequestPool",
    { answer: { Pool: 7 } },
    /answered 7 to IpamDriver\.RequestPool where it should be/,
  ],
  ["IpamDriver.RequestPool", { answer: { Pool: "fd00::/64" } }, /where it should be an IPv4 pool/],
  ["IpamDriver.RequestPool", { idle: true, answer: {} }, /where it should be a pool with a PoolID/],
  [
    "IpamDriver.RequestAddress",
    { idle: true, answer: { Address: "10.5.0.1/24" } },
    /gave address 10\.5\.0\.1\/24, where/,
  ],
  ...commonFaults("NetworkDriver.CreateNetwork"),
];

const src = { SrcName: "nowhere", DstPrefix: "eth" };
const containerFaults: readonly Case[] = [
  [
    "IpamDriver.RequestAddress",
    { idle: true, answer: { Address: "10.5.0.9/24" } },
    /gave address 10\.5\.0\.9\/24, where it should be one of pool 10\.77\.0\.0\/24/,
  ],
  ["IpamDriver.RequestAddress", { idle: true, answer: { Address: "" } }, /where it should be an address/],
  ...commonFaults("NetworkDriver.CreateEndpoint"),
  [
    "NetworkDriver.CreateEndpoint",
    { answer: { Interface: { Address: "10.77.0.99/24" } } },
    /modified interface address: 10\.77\.0\.2\/24 became 10\.77\.0\.99\/24/,
  ],
  [
    "NetworkDriver.CreateEndpoint",
    { answer: { Interface: { MacAddress: 5 } } },
    /answered 5 to createEndpoint where it should be text/,
  ],
  ...commonFaults("NetworkDriver.Join"),
  [
    "NetworkDriver.Join",
    { answer: { InterfaceName: src } },
    /as plugin \S+ answered to NetworkDriver\.Join: .*nowhere.*ENODEV/,
  ],
  ["NetworkDriver.Join", { answer: { InterfaceName: null } }, /driver \S+ named no link for endpoint/],
  [
    "NetworkDriver.Join",
    { answer: { Gateway: "10.5.0.1" } },
    /as plugin \S+ answered to NetworkDriver\.Join: .*ENETUNREACH/,
  ],
  [
    "NetworkDriver.Join",
    { answer: { Gateway: { a: 1 } } },
    /answered {"a":1} to join where it should be text/,
  ],
  [
    "NetworkDriver.Join",
    { answer: { StaticRoutes: "all" } },
    /answered all to join where it should be a list of static routes/,
  ],
  ...commonFaults("NetworkDriver.ProgramExternalConnectivity"),
];

/** Captures all the state that a failed command could leak. */
async function snapshot(daemon: TestDaemon, plugin: TestPlugin): Promise<unknown> {
  const lists = [await daemon.ok("ps", "-a"), await daemon.ok("network", "ls")];
  return [...lists, linksIn(daemon.netns), plugin.state];
}

function same(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

/** Runs `command` once per fault, asserting that it fails, names the plugin and leaks nothing. */
async function injectFaults(
  daemon: TestDaemon,
  plugin: TestPlugin,
  cases: readonly Case[],
  command: readonly string[],
) {
  for (const [method, fault, message] of cases) {
    const what = `${method} ${JSON.stringify(fault)}`;
    const before = await snapshot(daemon, plugin);
    plugin.injectFault({ method, ...fault });
    const { status, stderr } = await daemon.weft(...command);
    assert.notEqual(status, 0, what);
    assert.ok(!plugin.hasPendingFault, `${what}: the plugin was not called`);
    assert.match(stderr, message, what);
    assert.ok(stderr.includes(plugin.name), stderr);
    await until(`${what} is rolled back`, async () => same(await snapshot(daemon, plugin), before));
  }
}

suite("misbehaving plugins", () => {
  test("names the plugin in the error and rolls back after a bad response or timeout", () =>
    withDaemon(
      async (daemon) => {
        const config = join(daemon.dir, "config.json");
        writeFileSync(config, '{"weft-plugin-timeout": 1}');
        await daemon.start("--config", config);
        const plugin = new TestPlugin(daemon.netns.path);
        try {
          await plugin.start();
          const { name } = plugin;
          const create = ["network", "create", "-d", name, "--ipam-driver", name, "net"];
          await injectFaults(daemon, plugin, networkFaults, create);
          await daemon.ok(...create);
          const run = [..."run --rm --name web --network net --rootfs / busybox true".split(" ")];
          await injectFaults(daemon, plugin, containerFaults, run);
          await daemon.ok(...run);
          await daemon.ok("network", "rm", "net");
          await plugin.untilEmpty();
        } finally {
          await plugin.discard();
        }
      },
      { started: false },
    ));

  test("a hung plugin does not block daemon shutdown", () =>
    withDaemon(async (daemon) => {
      const plugin = new TestPlugin(daemon.netns.path);
      try {
        await plugin.start();
        const { name } = plugin;
        const create = ["network", "create", "-d", name, "--ipam-driver", name, "net"];
        await daemon.ok(...create);
        await daemon.ok(..."run -d --name web --network net --rootfs / busybox sleep 1000".split(" "));
        plugin.injectFault({ method: "NetworkDriver.Leave", how: "hangs" });
        await daemon.ok("rm", "-f", "web");
        await until("the plugin hangs", () => !plugin.hasPendingFault);
        assert.deepEqual(await daemon.end("SIGTERM"), [0, null]);
        assert.match(daemon.log(), /failed at NetworkDriver\.Leave: the daemon is ending/);
        await daemon.start();
        await until("the plugin has removed the endpoint", () => same(plugin.state.endpoints, {}));
        await daemon.ok("network", "rm", "net");
        await plugin.untilEmpty();
      } finally {
        await plugin.discard();
      }
    }));

  for (const method of ["NetworkDriver.CreateNetwork", "NetworkDriver.Join"])
    test(`cleans up once a plugin that crashed in ${method} is back`, () =>
      withDaemon(async (daemon) => {
        const plugin = new TestPlugin(daemon.netns.path);
        try {
          await plugin.start();
          const { name } = plugin;
          const create = ["network", "create", "-d", name, "--ipam-driver", name, "net"];
          const run = [..."run --rm --name web --network net --rootfs / busybox true".split(" ")];
          if (method.endsWith("Join")) await daemon.ok(...create);
          const before = await snapshot(daemon, plugin);
          plugin.injectFault({ method, how: "dies" });
          const { stderr } = await daemon.weft(...(method.endsWith("Join") ? run : create));
          assert.match(stderr, new RegExp(`plugin ${name} failed at ${method}: socket hang up`));
          await plugin.kill();
          await plugin.start();
          await until("the state is rolled back", async () => same(await snapshot(daemon, plugin), before));
          if (!method.endsWith("Join")) await daemon.ok(...create);
          await daemon.ok(...run);
          await daemon.ok("network", "rm", "net");
          await plugin.untilEmpty();
        } finally {
          await plugin.discard();
        }
      }));
});
