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

/** Generic plugin faults: malformed JSON, a wrong type, an error response and a timeout. */
const commonFaults = (method: string): readonly Case[] => [
  [
    method,
    { text: '{"Err":' },
    /responded to \S+ with status 200 and body "{\\"Err\\":", expected status 200 and a JSON object/,
  ],
  [method, { text: "[7]" }, /responded to \S+ with status 200 and body "\[7\]", expected/],
  [method, { text: '{"Err": "no more cables", "Error": "no more cables"}' }, /rejected \S+: no more cables/],
  [method, { how: "hangs" }, /\S+ request to plugin \S+ failed: timed out after 1s/],
];

const networkFaults: readonly Case[] = [
  ["Plugin.Activate", { text: "%%%" }, /responded to Plugin\.Activate with status 200 and body "%%%"/],
  ["Plugin.Activate", { response: { Implements: 7 } }, /plugin \S+ does not implement NetworkDriver/],
  ["IpamDriver.RequestPool", { response: { Pool: 7 } }, /returned 7 for IpamDriver\.RequestPool, expected/],
  ["IpamDriver.RequestPool", { response: { Pool: "fd00::/64" } }, /expected an IPv4 pool/],
  ["IpamDriver.RequestPool", { idle: true, response: {} }, /expected a pool with a PoolID/],
  [
    "IpamDriver.RequestAddress",
    { idle: true, response: { Address: "10.5.0.1/24" } },
    /returned address 10\.5\.0\.1\/24, expected/,
  ],
  ...commonFaults("NetworkDriver.CreateNetwork"),
];

const src = { SrcName: "nowhere", DstPrefix: "eth" };
const containerFaults: readonly Case[] = [
  [
    "IpamDriver.RequestAddress",
    { idle: true, response: { Address: "10.5.0.9/24" } },
    /returned address 10\.5\.0\.9\/24, expected an address in pool 10\.77\.0\.0\/24/,
  ],
  [
    "IpamDriver.RequestAddress",
    { idle: true, response: { Address: "" } },
    /expected an address in CIDR notation/,
  ],
  ...commonFaults("NetworkDriver.CreateEndpoint"),
  [
    "NetworkDriver.CreateEndpoint",
    { response: { Interface: { Address: "10.77.0.99/24" } } },
    /modified interface address from 10\.77\.0\.2\/24 to 10\.77\.0\.99\/24/,
  ],
  [
    "NetworkDriver.CreateEndpoint",
    { response: { Interface: { MacAddress: 5 } } },
    /returned 5 from createEndpoint, expected text/,
  ],
  ...commonFaults("NetworkDriver.Join"),
  [
    "NetworkDriver.Join",
    { response: { InterfaceName: src } },
    /using the NetworkDriver\.Join response from plugin \S+: .*nowhere.*ENODEV/,
  ],
  [
    "NetworkDriver.Join",
    { response: { InterfaceName: null } },
    /driver \S+ did not return an interface for endpoint/,
  ],
  [
    "NetworkDriver.Join",
    { response: { Gateway: "10.5.0.1" } },
    /using the NetworkDriver\.Join response from plugin \S+: .*ENETUNREACH/,
  ],
  ["NetworkDriver.Join", { response: { Gateway: { a: 1 } } }, /returned {"a":1} from join, expected text/],
  [
    "NetworkDriver.Join",
    { response: { StaticRoutes: "all" } },
    /returned all from join, expected a list of static routes/,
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
  test("rolls back network or container creation when a plugin responds incorrectly or times out", () =>
    withDaemon(
      async (daemon) => {
        const config = join(daemon.dir, "config.json");
        writeFileSync(config, '{"weft-plugin-timeout": 1}');
        await daemon.start("--config", config);
        await using plugin = new TestPlugin(daemon.netns.path);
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
      },
      { started: false },
    ));

  test("a hung plugin does not block daemon shutdown", () =>
    withDaemon(async (daemon) => {
      await using plugin = new TestPlugin(daemon.netns.path);
      await plugin.start();
      const { name } = plugin;
      const create = ["network", "create", "-d", name, "--ipam-driver", name, "net"];
      await daemon.ok(...create);
      await daemon.ok(..."run -d --name web --network net --rootfs / busybox sleep 1000".split(" "));
      plugin.injectFault({ method: "NetworkDriver.Leave", how: "hangs" });
      await daemon.ok("rm", "-f", "web");
      await until("the plugin hangs", () => !plugin.hasPendingFault);
      assert.deepEqual(await daemon.end("SIGTERM"), [0, null]);
      assert.match(
        daemon.log(),
        /NetworkDriver\.Leave request to plugin \S+ failed: the daemon is shutting down/,
      );
      await daemon.start();
      await until("the plugin has removed the endpoint", () => same(plugin.state.endpoints, {}));
      await daemon.ok("network", "rm", "net");
      await plugin.untilEmpty();
    }));

  for (const method of ["NetworkDriver.CreateNetwork", "NetworkDriver.Join"])
    test(`rolls back after a plugin crashes in ${method} and restarts`, () =>
      withDaemon(async (daemon) => {
        await using plugin = new TestPlugin(daemon.netns.path);
        await plugin.start();
        const { name } = plugin;
        const create = ["network", "create", "-d", name, "--ipam-driver", name, "net"];
        const run = [..."run --rm --name web --network net --rootfs / busybox true".split(" ")];
        if (method.endsWith("Join")) await daemon.ok(...create);
        const before = await snapshot(daemon, plugin);
        plugin.injectFault({ method, how: "dies" });
        const { stderr } = await daemon.weft(...(method.endsWith("Join") ? run : create));
        assert.match(stderr, new RegExp(`${method} request to plugin ${name} failed: socket hang up`));
        await plugin.kill();
        await plugin.start();
        await until("the state is rolled back", async () => same(await snapshot(daemon, plugin), before));
        if (!method.endsWith("Join")) await daemon.ok(...create);
        await daemon.ok(...run);
        await daemon.ok("network", "rm", "net");
        await plugin.untilEmpty();
      }));
});
