import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { hostNetns, type KernelObject } from "../../../../src/linux/kernel/index.ts";
import { onBoth, type World, withFakeHost, withLinux } from "../world.ts";

const parent = { parent: "eth0" };
const mtu = "com.docker.network.driver.mtu";
const bridge = "com.docker.network.bridge.name";
const port = "com.docker.network.bridge.parent";

/** Returns a link's `disable_ipv6`, or undefined if the link has no IPv6. */
async function disabled(world: World, netns: string, link: string): Promise<string | undefined> {
  const key = `net/ipv6/conf/${link}/disable_ipv6`;
  const query: KernelObject = { kind: "sysctl", netns, key, value: "", link };
  const [found] = await world.bare.kernel.read({ namespaces: [], lookUp: [query] });
  return found?.object.kind === "sysctl" ? found.object.value : undefined;
}

/** Asserts that there is no drift, even after a repair, a restart and a crash. */
async function assertNoDrift(world: World): Promise<void> {
  assert.deepEqual(await world.controller.drift(), []);
  assert.deepEqual(await world.controller.repair(), []);
  await world.restart();
  await world.kill();
  assert.deepEqual(await world.controller.drift(), []);
  assert.deepEqual(world.events, []);
}

/** Moves a link's MTU back and forth across 1280, checking `disable_ipv6` on `links` each time. */
async function shrinkAndGrow(world: World, link: string, links: readonly (readonly [string, string])[]) {
  const all = () => Promise.all(links.map(([netns, name]) => disabled(world, netns, name)));
  for (const [size, expected] of [
    [1000, undefined],
    [1500, "1"],
    [1279, undefined],
    [1280, "1"],
  ] as const) {
    world.hand.setMtu(link, size);
    await world.controller.drift();
    assert.deepEqual(await world.controller.repair(), [], `with ${size} bytes`);
    assert.deepEqual(await world.controller.drift(), [], `with ${size} bytes`);
    assert.deepEqual(
      await all(),
      links.map(() => expected),
      `with ${size} bytes`,
    );
  }
}

for (const [what, driver, options, parentMtu] of [
  ["a macvlan network", "macvlan", { ...parent, [mtu]: "1000" }, 1500],
  ["a macvlan network on a low-MTU parent", "macvlan", parent, 1000],
  ["a bridge network", "bridge", { [mtu]: "68" }, 1500],
  ["a bridge network on a low-MTU parent", "bridge", { [port]: "eth0" }, 1000],
] as const)
  onBoth(`${what} supports an MTU below 1280 without IPv6`, async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    hand.setMtu("eth0", parentMtu);
    const network = await controller.createNetwork(driver, "n1", { options });
    const box = await controller.createSandbox("c1");
    await box.connect(network);
    assert.equal(await disabled(world, box.key, "eth0"), undefined);
    await assertNoDrift(world);
    const again = world.controller.network("n1");
    await world.controller.sandbox("c1").delete();
    const second = await world.controller.createSandbox("c2");
    await second.connect(again);
    await second.delete();
    await again.delete();
    await world.settle();
    assert.deepEqual(world.events, []);
  });

test("networks on a dummy or VLAN link support an MTU below 1280", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    hand.setMtu("eth0", 1000);
    for (const options of [{ [mtu]: "1000" }, { parent: "eth0.10" }]) {
      const network = await controller.createNetwork("ipvlan", `n${Object.keys(options)[0]}`, { options });
      const box = await controller.createSandbox(network.name);
      await box.connect(network);
    }
    await assertNoDrift(world);
  }));

onBoth(
  "a macvlan network without IPv6 adapts when its parent's MTU drops below 1280 and rises again",
  async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    const network = await controller.createNetwork("macvlan", "n1", { options: parent });
    const box = await controller.createSandbox("c1");
    await box.connect(network, { interfaceName: "one" });
    await shrinkAndGrow(world, "eth0", [[box.key, "one"]]);
  },
);

onBoth("a bridge and its sandboxes adapt when the parent's MTU crosses 1280", async (world) => {
  const { controller, hand } = world;
  hand.addUplink("eth0");
  const options = { [port]: "eth0", [bridge]: "br0" };
  const network = await controller.createNetwork("bridge", "n1", { options });
  const box = await controller.createSandbox("c1");
  await box.connect(network, { interfaceName: "one" });
  await shrinkAndGrow(world, "eth0", [
    [box.key, "one"],
    [hostNetns, "br0"],
  ]);
});

test("a weft-created VLAN link adapts when its parent's MTU crosses 1280", () =>
  withFakeHost(async (world) => {
    world.hand.addUplink("eth0");
    const network = await world.controller.createNetwork("macvlan", "n1", { options: { parent: "eth0.10" } });
    const box = await world.controller.createSandbox("c1");
    await box.connect(network, { interfaceName: "one" });
    await shrinkAndGrow(world, "eth0", [
      [box.key, "one"],
      [hostNetns, "eth0.10"],
    ]);
  }));

onBoth("an existing bridge can have any MTU on a network without IPv6", async (world) => {
  const { controller, hand } = world;
  hand.addBridge("br0");
  hand.setMtu("br0", 1000);
  const network = await controller.createNetwork("bridge", "n1", { options: { [bridge]: "br0" } });
  const box = await controller.createSandbox("c1");
  await box.connect(network);
  await assertNoDrift(world);
  await shrinkAndGrow(world, "br0", [[hostNetns, "br0"]]);
  hand.setMtu("br0", 1000);
  await world.controller.sandbox("c1").delete();
  await world.controller.network("n1").delete();
  await world.settle();
  hand.setMtu("br0", 1500);
  assert.equal(await disabled(world, hostNetns, "br0"), "0", "the original value is restored");
  assert.deepEqual(world.events, []);
});

onBoth("a bridge can inherit an MTU below 1280 from its ports", async (world) => {
  await world.controller.createNetwork("bridge", "n1", { options: { [bridge]: "br0" } });
  await shrinkAndGrow(world, "br0", [[hostNetns, "br0"]]);
});

test("keeps working when the MTU of an IPv6-enabled uplink drops below 1280", () =>
  withLinux(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    hand.setSysctl("net/ipv6/conf/eth0/forwarding", "1");
    await controller.createNetwork("bridge", "n1", { ipv6: true });
    assert.deepEqual(await controller.drift(), []);
    for (const size of [1000, 1500, 1000]) {
      hand.setMtu("eth0", size);
      await controller.drift();
      assert.deepEqual(await controller.repair(), [], `with ${size} bytes`);
      assert.deepEqual(await controller.drift(), [], `with ${size} bytes`);
    }
  }));

for (const [driver, options] of [
  ["macvlan", parent],
  ["bridge", { [port]: "eth0" }],
] as const)
  onBoth(
    `rejects joining an IPv6 ${driver} network after its parent's MTU drops below 1280`,
    async (world) => {
      const { controller, hand } = world;
      hand.addUplink("eth0");
      const network = await controller.createNetwork(driver, "n1", { ipv6: true, options });
      const endpoint = await network.createEndpoint("e1");
      const box = await controller.createSandbox("c1");
      hand.setMtu("eth0", 1000);
      const isExpected = (error: unknown) =>
        isWeftError(error, "INVALID_OPTION") &&
        error.message === "parent interface eth0 has an MTU of 1000, but IPv6 requires at least 1280";
      await assert.rejects(() => endpoint.join(box), isExpected);
      await assert.rejects(() => box.connect(network), isExpected);
      await assert.rejects(() => controller.createNetwork(driver, "n2", { ipv6: true, options }));
      hand.setMtu("eth0", 1500);
      await endpoint.join(box);
      assert.deepEqual(await controller.repair(), []);
      assert.deepEqual(await controller.drift(), []);
    },
  );

onBoth("rejects an IPv6 network on an existing bridge with an MTU below 1280", async (world) => {
  world.hand.addBridge("br0");
  world.hand.setMtu("br0", 1000);
  await assert.rejects(
    () => world.controller.createNetwork("bridge", "n1", { ipv6: true, options: { [bridge]: "br0" } }),
    (error) =>
      isWeftError(error, "INVALID_OPTION") &&
      error.message === "bridge br0 has an MTU of 1000, but IPv6 requires at least 1280",
  );
  const isolated = { [bridge]: "br0", "com.docker.network.bridge.gateway_mode_ipv6": "isolated" };
  const network = await world.controller.createNetwork("bridge", "n1", {
    ipv6: true,
    internal: true,
    options: isolated,
  });
  const box = await world.controller.createSandbox("c1");
  await box.connect(network);
  await assertNoDrift(world);
});
