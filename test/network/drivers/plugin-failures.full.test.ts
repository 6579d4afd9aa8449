import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../src/core/index.ts";
import { dumpState } from "../cnm/records/state-dump.ts";
import { type World, type WorldOptions, withFakeHost, withLinux } from "../cnm/world.ts";
import { type FailureMode, FakePluginDriver, type PluginMethod } from "./fake-plugin-driver.ts";

/** Runs a test in memory and on Linux, with a plugin that survives controller restarts. */
function withPlugin(
  name: string,
  body: (world: World, plugin: FakePluginDriver) => Promise<void>,
  kinds: Readonly<Record<string, typeof withFakeHost>> = { dryRun: withFakeHost, Linux: withLinux },
): void {
  for (const [kind, run] of Object.entries(kinds)) {
    test(`${name} (${kind})`, async () => {
      let plugin: FakePluginDriver | undefined;
      const options: WorldOptions = {
        drivers: (admin) => {
          plugin ??= new FakePluginDriver(admin);
          return [plugin];
        },
      };
      await run(async (world) => {
        assert.ok(plugin);
        await body(world, plugin);
        assert.deepEqual(
          plugin.calls.filter((call) => call.endsWith("not given back")),
          [],
        );
      }, options);
    });
  }
}

/** Picks the backends to test on. All variants make the same kernel calls, so only one uses Linux. */
function backendsFor(variant: string): Readonly<Record<string, typeof withFakeHost>> {
  return variant === "via connect" ? { dryRun: withFakeHost, Linux: withLinux } : { dryRun: withFakeHost };
}

/** Dumps all kernel, controller and plugin state once pending work has finished. */
async function snapshot(world: World, plugin: FakePluginDriver): Promise<readonly string[]> {
  await world.settle();
  return [...(await dumpState(world)), ...[...plugin.state].map((one) => `plugin ${one}`).sort()];
}

type Step = (world: World, signal: AbortSignal) => Promise<unknown>;

const net = (world: World) => world.controller.network("net");

/** A sandbox can be attached with createEndpoint and join, or with a single connect call. */
const stepwise: readonly Step[] = [
  (world, signal) => world.controller.createNetwork("plugin", "net", { signal }),
  (world) => world.controller.createSandbox("c1"),
  (world, signal) => net(world).createEndpoint("e1", { signal }),
  (world, signal) => net(world).endpoint("e1").join(world.controller.sandbox("c1"), { signal }),
];
const viaConnect: readonly Step[] = [
  ...stepwise.slice(0, 2),
  (world, signal) => world.controller.sandbox("c1").connect(net(world), { name: "e1", signal }),
];

interface Failure {
  readonly verb: PluginMethod;
  readonly how: FailureMode;
  readonly code: string;
  readonly message: RegExp;
}

function failuresAt(verb: PluginMethod): Failure[] {
  return [
    {
      verb,
      how: "throws",
      code: "INVALID_DRIVER_RESPONSE",
      message: /^driver plugin failed during \w+: the plugin is not there$/,
    },
    {
      verb,
      how: "rejects",
      code: "INVALID_DRIVER_RESPONSE",
      message: /^driver plugin failed during \w+: the plugin fell over$/,
    },
    {
      verb,
      how: "hangs",
      code: "ABORTED",
      message: /^the request was aborted while calling \w+ on driver plugin$/,
    },
    {
      verb,
      how: "answers junk",
      code: "INVALID_DRIVER_RESPONSE",
      message: /^driver plugin returned %%% from \w+, expected an object$/,
    },
  ];
}

const failures: readonly Failure[] = [
  ...failuresAt("createNetwork"),
  ...failuresAt("createEndpoint"),
  {
    verb: "createEndpoint",
    how: "changes the address",
    code: "INVALID_DRIVER_RESPONSE",
    message: /^driver plugin modified interface address from 172\.17\.0\.2\/16 to 10\.66\.66\.66\/24$/,
  },
  {
    verb: "createEndpoint",
    how: "changes the MAC address",
    code: "INVALID_DRIVER_RESPONSE",
    message: /^driver plugin modified interface MAC address from .* to 02:00:00:00:00:99$/,
  },
  ...failuresAt("join"),
  {
    verb: "join",
    how: "names no link",
    code: "INVALID_DRIVER_RESPONSE",
    message: /^driver plugin did not return an interface for endpoint e1$/,
  },
  {
    verb: "join",
    how: "names a link that is not there",
    code: "KERNEL",
    message: /ENODEV/,
  },
  ...failuresAt("programExternalConnectivity").filter(({ how }) => how === "throws" || how === "rejects"),
];

/** Runs `step`, and aborts it if the plugin hangs. */
async function attempt(world: World, plugin: FakePluginDriver, step: Step): Promise<unknown> {
  const caller = new AbortController();
  plugin.onHang = () => caller.abort();
  return step(world, caller.signal).then(
    () => undefined,
    (error: unknown) => error ?? new Error("nothing was thrown"),
  );
}

for (const { verb, how, code, message } of failures) {
  for (const [variant, steps] of Object.entries({ "step by step": stepwise, "via connect": viaConnect })) {
    withPlugin(
      `fails cleanly when the plugin ${how} in ${verb} (${variant})`,
      async (world, plugin) => {
        const empty = await snapshot(world, plugin);
        plugin.failure = { verb, how };
        for (const step of steps) {
          const before = await snapshot(world, plugin);
          const error = await attempt(world, plugin, step);
          if (error === undefined) continue;
          assert.ok(isWeftError(error), String(error));
          assert.equal(error.code, code);
          assert.match(error.message, message);
          assert.deepEqual(await snapshot(world, plugin), before);
          // Retrying the step now succeeds.
          assert.equal(await attempt(world, plugin, step), undefined);
        }
        assert.equal(plugin.failure, undefined, "the plugin was never called");
        await world.controller.sandbox("c1").delete();
        await net(world).delete();
        assert.deepEqual(await snapshot(world, plugin), empty);
        assert.deepEqual(world.events, []);
      },
      backendsFor(variant),
    );
  }
}

for (const verb of ["deleteNetwork", "deleteEndpoint", "leave"] as const) {
  for (const how of ["throws", "rejects"] as const) {
    withPlugin(`retries ${verb} on the next start if the plugin ${how}`, async (world, plugin) => {
      const empty = await snapshot(world, plugin);
      for (const step of viaConnect) await step(world, new AbortController().signal);
      plugin.failure = { verb, how };
      await world.controller.sandbox("c1").delete();
      await net(world).delete();
      await world.settle();
      const first = world.events.find(({ event }) => event === "removal-failed");
      assert.ok(
        first !== undefined && "error" in first && isWeftError(first.error, "INVALID_DRIVER_RESPONSE"),
      );
      assert.throws(() => net(world), /network net not found/);
      // The addresses stay reserved, because the plugin may still use them.
      assert.ok([...world.bare.store.range("ipam/")].length > 0);
      world.events.splice(0);
      await world.restart();
      assert.deepEqual(await snapshot(world, plugin), empty);
      assert.deepEqual(world.events, []);
    });
  }
}

withPlugin(
  "a sandbox can leave even if the plugin fails to revoke external connectivity",
  async (world, plugin) => {
    const empty = await snapshot(world, plugin);
    for (const step of viaConnect) await step(world, new AbortController().signal);
    plugin.failure = { verb: "revokeExternalConnectivity", how: "rejects" };
    await net(world).endpoint("e1").leave();
    await world.settle();
    assert.deepEqual(
      world.events.map(({ event }) => event),
      ["removal-failed"],
    );
    await world.controller.sandbox("c1").delete();
    await net(world).endpoint("e1").delete();
    await net(world).delete();
    assert.deepEqual(await snapshot(world, plugin), empty);
  },
);

withPlugin("retries a repeatedly failed revoke before calling leave", async (world, plugin) => {
  for (const step of viaConnect) await step(world, new AbortController().signal);
  const revoke = plugin.revokeExternalConnectivity;
  plugin.revokeExternalConnectivity = () => Promise.reject(new Error("the plugin is not there"));
  await world.controller.sandbox("c1").delete();
  await world.settle();
  assert.ok(plugin.state.has("joined e1"));
  plugin.revokeExternalConnectivity = revoke;
  await world.restart();
  await world.settle();
  assert.deepEqual([...plugin.state], ["network net"]);
});

withPlugin(
  "external connectivity moves between plugin endpoints, and stays put if the plugin fails",
  async (world, plugin) => {
    for (const step of viaConnect) await step(world, new AbortController().signal);
    assert.ok(plugin.state.has("external e1"));
    const second = await world.controller.createNetwork("plugin", "second");
    const box = world.controller.sandbox("c1");
    plugin.failure = { verb: "programExternalConnectivity", how: "rejects" };
    await assert.rejects(
      box.connect(second, { name: "e2", priority: 9 }),
      /failed during programExternalConnectivity/,
    );
    assert.ok(plugin.state.has("external e1") && !plugin.state.has("external e2"));
    await box.connect(second, { name: "e2", priority: 9 });
    assert.ok(plugin.state.has("external e2") && !plugin.state.has("external e1"));
    plugin.calls.splice(0);
    await second.endpoint("e2").leave();
    await world.settle();
    // External connectivity is moved before the plugin gets the leave call.
    assert.deepEqual(plugin.calls, [
      "revokeExternalConnectivity e2",
      "programExternalConnectivity e1",
      "leave e2",
    ]);
  },
);

for (const verb of ["createNetwork", "createEndpoint", "join"] as const) {
  for (const [variant, steps] of Object.entries({ "step by step": stepwise, "via connect": viaConnect })) {
    withPlugin(
      `rolls back on restart after a crash during the plugin's ${verb} (${variant})`,
      async (world, plugin) => {
        const empty = await snapshot(world, plugin);
        plugin.failure = { verb, how: "hangs" };
        const hung = new Promise<"hung">((resolve) => {
          plugin.onHang = () => resolve("hung");
        });
        let before = empty;
        for (const step of steps) {
          before = await snapshot(world, plugin);
          const outcome = step(world, new AbortController().signal).then(() => "done" as const);
          if ((await Promise.race([hung, outcome])) === "hung") break;
        }
        assert.notDeepEqual(await snapshotNow(world, plugin), before);
        await world.kill();
        assert.deepEqual(await snapshot(world, plugin), before);
        assert.deepEqual(world.events, []);
        for (const sandbox of world.controller.sandboxes()) await sandbox.delete();
        for (const network of world.controller.networks()) {
          for (const endpoint of network.endpoints()) await endpoint.delete();
          await network.delete();
        }
        assert.deepEqual(await snapshot(world, plugin), empty);
      },
      backendsFor(variant),
    );
  }
}

async function snapshotNow(world: World, plugin: FakePluginDriver): Promise<readonly string[]> {
  return [...(await dumpState(world)), ...[...plugin.state].map((one) => `plugin ${one}`).sort()];
}
