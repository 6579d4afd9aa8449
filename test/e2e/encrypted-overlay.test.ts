import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { RawLink } from "../support/packets/index.ts";
import { families } from "./attack.ts";
import { uplink } from "./lan.ts";
import { reachAll, withOverlay } from "./overlay-fixture.ts";

needsKernel("vxlan", "nftables bridge", "ESP");

const IPPROTO_UDP = 17;
const IPPROTO_ESP = 50;

/** Returns the IP protocol number of an IPv4 or IPv6 frame, or undefined for other frames. */
function protocolOf(frame: Buffer): number | undefined {
  const at: Readonly<Record<number, number>> = { 2048: 23, 34525: 20 };
  const offset = at[frame.readUInt16BE(12)];
  return offset === undefined ? undefined : frame[offset];
}

for (const underlay of families)
  test(`sends encrypted overlay traffic over ${underlay} only as ESP`, () =>
    withOverlay(
      underlay,
      async (fixture) => {
        const { hosts, neighbor } = fixture;
        const [one, two] = hosts;
        const agents = await Promise.all(hosts.map(({ host, sandbox }) => host.agent(sandbox)));
        const outside = await one.host.agent(neighbor);
        const wire = RawLink.open(two.host.netns.path, uplink);
        try {
          for (const family of families) await reachAll(agents, outside, family);
          const protocols = new Set(wire.drain().map(protocolOf));
          assert.deepEqual([protocols.has(IPPROTO_ESP), protocols.has(IPPROTO_UDP)], [true, false]);
          assert.deepEqual(await one.host.controller.drift(), []);
        } finally {
          await wire.close();
        }
        for (const { host, sandbox } of [one, two]) {
          await sandbox.delete();
          await host.controller.idle();
          assert.doesNotMatch(host.netns.exec("nft", "list", "tables"), /encr/);
        }
      },
      { [overlayOption.encrypted]: "" },
    ));
