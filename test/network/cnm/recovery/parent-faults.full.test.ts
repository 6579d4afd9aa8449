import { test } from "node:test";
import type { World } from "../world.ts";
import { eachFault, type FaultCase, inMemory, onLinux, repair, restart } from "./fault-runner.ts";

type Action = Omit<FaultCase, "inWorld" | "part">;

async function create({ controller }: World, parent: string, mode = "bridge"): Promise<void> {
  await controller.createNetwork("macvlan", "net", {
    options: { parent, macvlan_mode: mode },
    ipam: { subnets: [{ subnet: "192.168.57.0/24" }] },
  });
}

async function createAll(world: World, parent: string, mode?: string): Promise<void> {
  world.hand.addUplink("eth0");
  await create(world, parent, mode);
  const box = await world.controller.createSandbox("box");
  await box.connect(world.controller.network("net"), { name: "e1" });
}

/** Operations on a network that has a parent interface. */
const actions = (parent: string): Readonly<Record<string, Action>> => ({
  "create a network": {
    setUp: async ({ hand }) => hand.addUplink("eth0"),
    action: (world) => create(world, parent),
    expectedErrors: ["NETWORK_EXISTS"],
  },
  "delete a network": {
    setUp: async (world) => {
      world.hand.addUplink("eth0");
      await create(world, parent);
    },
    action: async ({ controller }) => controller.network("net").delete(),
    expectedErrors: ["NETWORK_NOT_FOUND"],
  },
  "disconnect from a network": {
    setUp: (world) => createAll(world, parent),
    action: async ({ controller }) => controller.network("net").endpoint("e1").leave(),
    expectedErrors: ["ENDPOINT_NOT_JOINED"],
  },
  "disconnect from a passthru network": {
    setUp: (world) => createAll(world, parent, "passthru"),
    action: async ({ controller }) => controller.network("net").endpoint("e1").leave(),
    expectedErrors: ["ENDPOINT_NOT_JOINED"],
  },
});

for (const [name, action] of Object.entries(actions("eth0.10"))) {
  for (const kind of ["crash before", "crash after"] as const)
    for (const part of ["kernel", "store"] as const)
      test(`${name} on a VLAN: recovers on restart from a ${kind} any ${part} operation (in memory)`, async () => {
        await eachFault({ ...action, inWorld: inMemory, part }, kind, restart);
      });
  for (const part of ["kernel", "store"] as const)
    test(`${name} on a VLAN: repair() recovers from an error in any ${part} operation (in memory)`, async () => {
      await eachFault({ ...action, inWorld: inMemory, part }, "refused", repair);
    });
}

for (const [name, action] of Object.entries(actions("eth0")))
  for (const kind of ["crash before", "crash after"] as const)
    test(`${name} on a link: recovers on restart from a ${kind} any kernel operation (Linux)`, async () => {
      await eachFault({ ...action, inWorld: onLinux, part: "kernel" }, kind, restart);
    });

test("applies an MTU change on restart after a crash at any point (in memory)", async () => {
  const follow: Action = {
    setUp: async (world) => {
      await createAll(world, "eth0.10");
      world.hand.setMtu("eth0", 2000);
    },
    action: ({ controller }) => controller.repair(),
    expectedErrors: [],
  };
  for (const kind of ["crash before", "crash after"] as const)
    for (const part of ["kernel", "store"] as const)
      await eachFault({ ...follow, inWorld: inMemory, part }, kind, restart);
});
