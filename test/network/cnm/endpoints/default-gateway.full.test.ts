import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, isWeftError } from "../../../../src/core/index.ts";
import type { FakePluginDriver, PluginMethod } from "../../drivers/fake-plugin-driver.ts";
import { eachFault, inMemory, onLinux, restart, round } from "../recovery/fault-runner.ts";
import type { World } from "../world.ts";

/** Creates two plugin networks and a sandbox attached to the first, or to both if `both` is set. */
function setUp(both: boolean) {
  return async ({ controller }: World): Promise<void> => {
    const first = await controller.createNetwork("plugin", "first");
    const second = await controller.createNetwork("plugin", "second");
    const endpoints = [
      { network: first, name: "e1" },
      ...(both ? [{ network: second, name: "e2", priority: 1 }] : []),
    ];
    await controller.createSandbox("c1", { endpoints });
  };
}

interface Action {
  readonly both: boolean;
  /** The plugin methods that this action calls. */
  readonly verbs: readonly PluginMethod[];
  readonly run: (world: World) => Promise<unknown>;
}

const actions: Readonly<Record<string, Action>> = {
  "moves to a new endpoint": {
    verbs: ["revokeExternalConnectivity", "programExternalConnectivity"],
    both: false,
    run: async ({ controller }) =>
      controller.sandbox("c1").connect(controller.network("second"), { name: "e2", priority: 1 }),
  },
  "moves off a leaving endpoint": {
    verbs: ["revokeExternalConnectivity", "programExternalConnectivity"],
    both: true,
    run: async ({ controller }) => controller.network("second").endpoint("e2").leave(),
  },
  "is unaffected by a leave": {
    verbs: [],
    both: true,
    run: async ({ controller }) => controller.network("first").endpoint("e1").leave(),
  },
  "is removed with its sandbox": {
    both: true,
    verbs: ["revokeExternalConnectivity"],
    run: async ({ controller }) => controller.sandbox("c1").delete(),
  },
};

const expectedErrors: readonly ErrorCode[] = [
  "SANDBOX_NOT_FOUND",
  "ENDPOINT_NOT_JOINED",
  "ENDPOINT_EXISTS",
  "ENDPOINT_JOINED",
];

/** Runs the action until the plugin hangs, then kills and restarts the controller. */
async function crashAt(
  world: World,
  plugin: FakePluginDriver,
  verb: PluginMethod,
  action: Action["run"],
): Promise<void> {
  plugin.failure = { verb, how: "hangs" };
  const hung = new Promise<void>((resolve) => {
    plugin.onHang = resolve;
  });
  await Promise.race([hung, action(world).then(() => assert.fail("the action never made the hanging call"))]);
  await world.kill();
  await world.settle();
  assert.deepEqual(world.events, []);
}

test("an address conflict does not hang crash recovery of a container's default gateway", {
  timeout: 20_000,
}, async () => {
  const prepare = async (world: World) => {
    await setUp(true)(world);
    const third = await world.controller.createNetwork("bridge", "third", {
      ipam: { subnets: [{ subnet: "10.77.0.0/24" }] },
    });
    await third.createEndpoint("other", { ipv4Address: "10.77.0.9" });
  };
  const setup = { inWorld: inMemory, part: "kernel", setUp: prepare } as const;
  await round(setup, async (world, _fault, plugin) => {
    plugin.failure = { verb: "revokeExternalConnectivity", how: "hangs" };
    const hung = new Promise<void>((resolve) => {
      plugin.onHang = resolve;
    });
    void world.controller.network("second").endpoint("e2").leave();
    await hung;
    const controller = await world.kill();
    const taken = controller.sandbox("c1").connect(controller.network("third"), { ipv4Address: "10.77.0.9" });
    await assert.rejects(taken, (error) => isWeftError(error, "ADDRESS_IN_USE"));
    await world.settle();
  });
});

for (const [what, { both, verbs, run: action }] of Object.entries(actions)) {
  for (const verb of verbs) {
    test(`recovers from a crash in the plugin's ${verb} when the default gateway ${what} (in memory)`, async () => {
      const setup = { inWorld: inMemory, part: "kernel", setUp: setUp(both) } as const;
      const { found: expected } = await round(setup, action);
      const { found } = await round(setup, (world, _fault, plugin) => crashAt(world, plugin, verb, action));
      assert.deepEqual(found, expected);
    });
  }
  for (const kind of ["crash before", "crash after"] as const) {
    for (const part of ["kernel", "store"] as const) {
      test(`when the default gateway ${what}, plugin state recovers from a ${kind} any ${part} operation (in memory)`, async () => {
        const one = { inWorld: inMemory, part, setUp: setUp(both), action, expectedErrors };
        assert.ok((await eachFault(one, kind, restart)) > 0);
      });
    }
  }
  test(`when the default gateway ${what}, plugin state recovers from a crash after any transaction (Linux)`, async () => {
    const one = { inWorld: onLinux, part: "store", setUp: setUp(both), action, expectedErrors } as const;
    assert.ok((await eachFault(one, "crash after", restart)) > 0);
  });
}
