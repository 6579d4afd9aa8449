import { test } from "node:test";
import { bridgeOption } from "../../../../src/network/drivers/index.ts";
import type { World } from "../world.ts";
import { eachFault, type FaultCase, inMemory, onLinux, repair, restart } from "./fault-runner.ts";

/** An existing link, initially down, that is attached to the network's bridge. */
const parent = "eth2";

async function create({ controller }: World): Promise<void> {
  await controller.createNetwork("bridge", "uplinked", {
    options: { [bridgeOption.name]: "brnet", [bridgeOption.parent]: parent },
    ipam: { subnets: [{ subnet: "192.168.57.0/24" }] },
  });
}

const actions: Readonly<Record<string, Omit<FaultCase, "inWorld" | "part">>> = {
  "create a network with a parent": {
    setUp: async ({ hand }) => hand.addVeth(parent),
    action: create,
    expectedErrors: ["NETWORK_EXISTS"],
  },
  "delete a network with a parent": {
    setUp: async (world) => {
      world.hand.addVeth(parent);
      await create(world);
    },
    action: async ({ controller }) => controller.network("uplinked").delete(),
    expectedErrors: ["NETWORK_NOT_FOUND"],
  },
};

for (const [name, action] of Object.entries(actions)) {
  for (const [where, inWorld] of Object.entries({ "in memory": inMemory, Linux: onLinux })) {
    for (const kind of ["crash before", "crash after"] as const)
      test(`${name}: recovers on restart from a ${kind} any kernel operation (${where})`, async () => {
        await eachFault({ ...action, inWorld, part: "kernel" }, kind, restart);
      });
  }
  for (const kind of ["crash before", "crash after"] as const)
    test(`${name}: recovers on restart from a ${kind} any transaction`, async () => {
      await eachFault({ ...action, inWorld: inMemory, part: "store" }, kind, restart);
    });
  for (const part of ["kernel", "store"] as const)
    test(`${name}: repair() recovers from an error in any ${part} operation`, async () => {
      await eachFault({ ...action, inWorld: inMemory, part }, "refused", repair);
    });
}
