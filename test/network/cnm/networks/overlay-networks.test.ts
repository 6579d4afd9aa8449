import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { fastPathTableName, hostNetns } from "../../../../src/linux/kernel/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { dumpState, kernelLines } from "../records/state-dump.ts";
import { onBoth, withFakeHost } from "../world.ts";

const options = { [overlayOption.vni]: "70000" };

onBoth(
  "defers an overlay network's kernel setup until the first endpoint joins",
  async (world) => {
    const { controller, hand } = world;
    const network = await controller.createNetwork("overlay", "net", { options });
    hand.setSysctl("net/ipv4/ip_forward", "1");
    const before = await kernelLines(world);
    assert.deepEqual(
      before.filter((line) => !line.startsWith("sysctl")),
      [],
    );
    const box = await controller.createSandbox("box");
    const endpoint = await box.connect(network, { name: "e", ipv4Address: "10.0.0.5" });
    assert.equal((await endpoint.info()).macAddress, "02:42:0a:00:00:05");
    const lines = await dumpState(world);
    assert.ok(lines.some((line) => line.startsWith("link br-net bridge, up, mtu 1450")));
    // The administrator enabled IP forwarding, so weft does not block unrelated forwarded traffic.
    assert.deepEqual(
      lines.filter((line) => line.startsWith("nft foreign")),
      [],
    );
    await box.delete();
    await world.settle();
    assert.deepEqual(await kernelLines(world), before);
  },
  { overlay: overlayFacts(), pools: [{ base: "10.0.0.0/8", size: 24 }] },
);

onBoth(
  "an overlay network and a bridge network cannot share a subnet",
  async ({ controller }) => {
    const half = (ipRange: string) => ({ ipam: { subnets: [{ subnet: "10.7.0.0/24", ipRange }] } });
    await controller.createNetwork("overlay", "net", { options, ...half("10.7.0.0/25") });
    await assert.rejects(
      controller.createNetwork("bridge", "other", half("10.7.0.128/25")),
      (error) => isWeftError(error, "POOL_OVERLAP") && /conflicts with network net/.test(error.message),
    );
  },
  { overlay: overlayFacts() },
);

for (const [what, extraOptions, hasFastPath] of [
  ["a plain", {}, true],
  ["an encrypted", { [overlayOption.encrypted]: "true" }, false],
  ["a LAN", { [overlayOption.lan]: "true" }, false],
] as const)
  test(`${what} overlay network ${hasFastPath ? "uses" : "does not use"} the fast path`, () =>
    withFakeHost(
      async (world) => {
        const { controller } = world;
        const network = await controller.createNetwork("overlay", "net", {
          options: { ...options, ...extraOptions },
        });
        await (await controller.createSandbox("box")).connect(network, { name: "e" });
        await world.settle();
        const found = await world.bare.kernel.read({ namespaces: [hostNetns], lookUp: [] });
        const sets = found.flatMap(({ object }) =>
          object.kind === "nft-element" && object.table === fastPathTableName ? [object.set] : [],
        );
        // The network's plan adds its tunnel, and the endpoint's plan adds the container.
        assert.deepEqual([sets.includes("tunnels"), sets.includes("containers")], [hasFastPath, hasFastPath]);
      },
      { overlay: overlayFacts(), fastPathPrograms: { name: "test" } },
    ));
