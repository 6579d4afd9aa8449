import assert from "node:assert/strict";
import { test } from "node:test";
import type { ErrorCode } from "../../../../src/core/index.ts";
import type { World } from "../world.ts";
import {
  eachFault,
  type FaultCase,
  inMemory,
  onLinux,
  type RuntimeNetns,
  repair,
  restart,
} from "./fault-runner.ts";

/** Creates a sandbox with a published UDP port, on a bridge network and a plugin network. */
async function setUp({ controller }: World, netnsPath: string | undefined): Promise<void> {
  const plugged = await controller.createNetwork("plugin", "plugged");
  const bridged = await controller.createNetwork("bridge", "bridged");
  const ports = ["8081:81/udp"];
  const endpoints = [{ network: bridged, priority: 1 }, { network: plugged }];
  const netns = netnsPath === undefined ? {} : { netnsPath };
  await controller.createSandbox("c1", { ports, endpoints, ...netns });
}

const endpoint = ({ controller }: World, network: string) => controller.network(network).endpoint("c1");

const actions: Readonly<Record<string, (world: World) => Promise<void>>> = {
  "delete a sandbox": async ({ controller }) => controller.sandbox("c1").delete(),
  "disconnect the plugin's endpoint": async (world) => endpoint(world, "plugged").leave(),
  "delete the plugin's endpoint": async (world) => endpoint(world, "plugged").delete({ force: true }),
  "disconnect the endpoint with the published port": async (world) => endpoint(world, "bridged").leave(),
};

const expectedErrors: readonly ErrorCode[] = [
  "SANDBOX_NOT_FOUND",
  "ENDPOINT_NOT_FOUND",
  "ENDPOINT_NOT_JOINED",
];

async function assertRecovers(
  one: FaultCase,
  ...how: readonly [Parameters<typeof eachFault>[1], typeof repair]
) {
  const rounds = await eachFault(one, ...how);
  assert.ok(rounds > 0, `${rounds} rounds`);
}

for (const runtimeOwned of [false, true]) {
  for (const [what, action] of Object.entries(actions)) {
    const name = `${what} in ${runtimeOwned ? "a runtime's" : "its own"} namespace`;
    const common = {
      action,
      expectedErrors,
      setUp: (world: World, { path }: RuntimeNetns) => setUp(world, runtimeOwned ? path : undefined),
    };
    for (const part of ["kernel", "store"] as const) {
      const one: FaultCase = { ...common, inWorld: inMemory, part };
      for (const kind of ["crash before", "crash after"] as const)
        test(`${name}: recovers on restart from a ${kind} any ${part} operation (in memory)`, () =>
          assertRecovers(one, kind, restart));
      for (const kind of ["refused", "refused from then on"] as const)
        test(`${name}: repair() recovers when a ${part} operation is ${kind} (in memory)`, () =>
          assertRecovers(one, kind, repair));
    }
    // One fault kind is enough on Linux: crashing before an operation is equivalent to crashing after the
    // previous one.
    const one: FaultCase = { ...common, inWorld: onLinux, part: "kernel" };
    test(`${name}: recovers on restart from a crash after any kernel operation (Linux)`, () =>
      assertRecovers(one, "crash after", restart));
  }
}

test("repair() finishes a failed cleanup of a namespace created by the container runtime (Linux)", () =>
  assertRecovers(
    {
      action: async ({ controller }) => controller.sandbox("c1").delete(),
      expectedErrors,
      setUp: (world, { path }) => setUp(world, path),
      inWorld: onLinux,
      part: "kernel",
    },
    "refused",
    repair,
  ));
