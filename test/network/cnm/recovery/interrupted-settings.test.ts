import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { endpointOption } from "../../../../src/network/cnm/index.ts";
import { eachFault, type FaultCase, inMemory, type Recover, repair, restart } from "./fault-runner.ts";

type Action = Omit<FaultCase, "inWorld" | "part"> & { readonly name: string };

const sandboxCreation = "creating a sandbox with sysctls and an interface name";

/** The operations to interrupt. Each must be atomic and must succeed when retried. */
const actions: readonly Action[] = [
  {
    name: "creating the predefined networks",
    setUp: async () => {},
    action: ({ controller }) => controller.ensurePredefined({ bridge: { mtu: 1400 } }),
    expectedErrors: [],
  },
  {
    name: "reconfiguring the default bridge",
    setUp: ({ controller }) => controller.ensurePredefined({ bridge: { bip: "10.5.0.1/24" } }),
    action: ({ controller }) => controller.ensurePredefined({ bridge: { bip: "10.5.0.1/24", icc: false } }),
    expectedErrors: [],
  },
  {
    name: "removing the default bridge",
    setUp: ({ controller }) => controller.ensurePredefined({ bridge: {} }),
    action: ({ controller }) => controller.ensurePredefined({ bridge: "none" }),
    expectedErrors: [],
  },
  {
    name: "creating a network from a config-only network",
    setUp: ({ controller }) =>
      controller.createNetwork("bridge", "settings", {
        configOnly: true,
        ipam: { subnets: [{ subnet: "10.6.0.0/24" }] },
      }),
    action: ({ controller }) => controller.createNetwork("bridge", "net", { configFrom: "settings" }),
    expectedErrors: ["NETWORK_EXISTS"],
  },
  {
    name: "creating a config-only network",
    setUp: async () => {},
    action: ({ controller }) => controller.createNetwork("bridge", "settings", { configOnly: true }),
    expectedErrors: ["NETWORK_EXISTS"],
  },
  {
    name: "removing a config-only network",
    setUp: ({ controller }) => controller.createNetwork("bridge", "settings", { configOnly: true }),
    action: async ({ controller }) => controller.network("settings").delete(),
    expectedErrors: ["NETWORK_NOT_FOUND"],
  },
  {
    name: sandboxCreation,
    setUp: ({ controller }) =>
      controller.createNetwork("bridge", "net", {
        ipv6: true,
        ipam: { subnets: [{ subnet: "10.7.0.0/24" }, { subnet: "fd07::/64" }] },
      }),
    action: ({ controller }) =>
      controller.createSandbox("c1", {
        sysctls: { "net.ipv4.ip_unprivileged_port_start": "0" },
        endpoints: [
          {
            network: controller.network("net"),
            linkLocalAddresses: ["169.254.1.1", "fe80::7"],
            options: {
              [endpointOption.ifname]: "lan0",
              [endpointOption.sysctls]: "net.ipv6.conf.IFNAME.accept_ra=2",
            },
          },
        ],
      }),
    expectedErrors: ["SANDBOX_EXISTS"],
  },
];

/** Like {@link repair}, but tolerates POOL_OVERLAP: a network keeps its subnet if removal fails. */
const recover: Recover = (world, fault, action) =>
  repair(world, fault, () =>
    action().catch((error: unknown) => {
      if (!isWeftError(error, "POOL_OVERLAP")) throw error;
    }),
  );

for (const { name, ...action } of actions) {
  test(`${name} is atomic and can be retried after a crash at any point`, async () => {
    for (const part of ["kernel", "store"] as const) {
      for (const kind of ["crash before", "crash after"] as const) {
        const faults = await eachFault({ inWorld: inMemory, part, ...action }, kind, restart);
        assert.ok(faults > 0 || part === "kernel");
      }
    }
  });

  // Rolling back a failed sandbox creation has side effects, which faults.full.test.ts covers.
  if (name === sandboxCreation) continue;

  test(`${name} is atomic and can be retried after an error at any point`, async () => {
    for (const part of ["kernel", "store"] as const)
      await eachFault({ inWorld: inMemory, part, ...action }, "refused", recover);
  });
}
