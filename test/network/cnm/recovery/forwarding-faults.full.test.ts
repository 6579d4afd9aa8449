import assert from "node:assert/strict";
import { test } from "node:test";
import { hostNetns, type KernelObject } from "../../../../src/linux/kernel/index.ts";
import type { World } from "../world.ts";
import { onLinux, restart, round } from "./fault-runner.ts";

/** Sysctls that enable forwarding on one link and, for IPv4, on newly created links. */
const routers: Readonly<Record<string, string>> = {
  "net/ipv4/conf/up0/forwarding": "1",
  "net/ipv4/conf/default/forwarding": "1",
  "net/ipv6/conf/up0/forwarding": "1",
};
const rest = [
  "net/ipv4/ip_forward",
  "net/ipv4/conf/up1/forwarding",
  "net/ipv6/conf/all/forwarding",
  "net/ipv6/conf/up1/forwarding",
  "net/ipv6/conf/default/forwarding",
];
const before = { ...Object.fromEntries(rest.map((key) => [key, "0"])), ...routers };

async function valuesOf({ bare }: World): Promise<Readonly<Record<string, string>>> {
  const lookUp = Object.keys(before).map(
    (key): KernelObject => ({ kind: "sysctl", netns: hostNetns, key, value: "" }),
  );
  const found = await bare.kernel.read({ namespaces: [], lookUp });
  return Object.fromEntries(
    found.flatMap(({ object }) => (object.kind === "sysctl" ? [[object.key, object.value]] : [])),
  );
}

const create = ({ controller }: World) => controller.createNetwork("bridge", "net", { ipv6: true });

async function deleteIfExists({ controller }: World): Promise<void> {
  for (const network of controller.networks()) if (network.name === "net") await network.delete();
}

interface Action {
  readonly setUp: (world: World) => Promise<unknown>;
  readonly action: (world: World) => Promise<unknown>;
  /** Inject a crash after every nth operation. */
  readonly every: number;
}

const actions: Readonly<Record<string, Action>> = {
  created: { setUp: async () => {}, action: create, every: 6 },
  deleted: { setUp: create, action: deleteIfExists, every: 1 },
};

for (const [what, { setUp, action, every }] of Object.entries(actions)) {
  test(`restores per-link forwarding settings after a crash while a network is being ${what}`, async () => {
    for (let at = 1, triggered = true; triggered; at += every) {
      const one = {
        inWorld: onLinux,
        part: "kernel",
        setUp: async (world: World) => {
          for (const name of ["up0", "up1"]) world.hand.addUplink(name);
          for (const [key, value] of Object.entries(routers)) world.hand.setSysctl(key, value);
          assert.deepEqual(await valuesOf(world), before);
          await setUp(world);
        },
      } as const;
      ({ triggered } = await round(one, async (world, fault) => {
        fault.arm(at, "crash after");
        await restart(world, fault, () => action(world));
        await deleteIfExists(world);
        await world.settle();
        assert.deepEqual(await valuesOf(world), before, `after operation ${at}`);
      }));
      assert.ok(triggered || at > 3, "no crash was simulated");
    }
  });
}
