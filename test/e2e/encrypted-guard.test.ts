import assert from "node:assert/strict";
import { test } from "node:test";
import { encryptedMark, tunnelMark } from "../../src/linux/kernel/index.ts";
import { overlayOption, tunnelPorts } from "../../src/network/drivers/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { RawLink, sendFrom, vxlanPort } from "../support/packets/index.ts";
import { families, labeled, labelsIn } from "./attack.ts";
import { disableOverlayGuard } from "./disable-guard.ts";
import { uplink } from "./lan.ts";
import { sandboxOf, underlayOf } from "./overlay-fixture.ts";
import { type AttackPath, attackPaths, socketVariants } from "./tunnel-attack-paths.ts";
import { deleteTables, openPaths, quietPort, untilOpen, untilOthersReached } from "./tunnel-attacks.ts";
import { type TunnelFixture, withTunnelFixture } from "./tunnel-fixture.ts";
import { until } from "./until.ts";

needsKernel("vxlan", "nftables bridge", "macvlan", "ipvlan", "ESP");

const ports = tunnelPorts(vxlanPort);

function asFirstNode({ underlay }: TunnelFixture, port: number) {
  return { source: underlayOf(1)[underlay], address: underlayOf(2)[underlay], port };
}

/**
 * Returns spoofing attacks from an ipvlan container. Its packets pass through the host's `output` hook, so
 * the host could mistakenly encrypt them as its own.
 */
function ipvlanPaths(fixture: TunnelFixture): readonly AttackPath[] {
  const [{ host: one }, { host: two }] = fixture.hosts;
  const container = two.far; // an otherwise unused namespace
  one.netns.exec(
    "ip",
    ...`link add eth0 link ${uplink} netns ${container.path} type ipvlan mode l3`.split(" "),
  );
  container.exec("ip", "link", "set", "eth0", "up");
  for (const family of ["-4", "-6"]) container.exec("ip", family, "route", "add", "default", "dev", "eth0");
  const sending = { ...asFirstNode(fixture, ports.encrypted), mark: tunnelMark | encryptedMark };
  return socketVariants("an ipvlan container spoofing its host", 2, container.path, sending);
}

/** Flushes the IPsec policies, sends labeled packets, and returns the labels seen in plaintext. */
async function seenWithoutPolicy({ hosts: [one, two], underlay }: TunnelFixture): Promise<readonly string[]> {
  await using wire = RawLink.open(two.host.netns.path, uplink);
  const seen: string[] = [];
  one.host.netns.exec("ip", "xfrm", "policy", "flush");
  for (const [label, to] of Object.entries({ secret: sandboxOf(2), control: underlayOf(2) }))
    sendFrom(one.sandbox.key, { address: to[underlay], port: quietPort }, Buffer.from(labeled(label)));
  await until("the control packet has arrived", () => {
    seen.push(...labelsIn(wire.drain()));
    return seen.includes("control");
  });
  return seen;
}

for (const underlay of families)
  test(`an encrypted network over ${underlay} accepts tunnel traffic only from nodes and drops spoofed packets`, () =>
    withTunnelFixture(
      underlay,
      async (fixture) => {
        const spoofer = (port: number) =>
          socketVariants(`a forger to port ${port}`, 2, fixture.neighbor.path, asFirstNode(fixture, port));
        const paths = [
          ...attackPaths(fixture, ports.encrypted),
          ...spoofer(ports.encrypted),
          ...ipvlanPaths(fixture),
        ];
        assert.deepEqual(await openPaths(fixture, [...paths, ...spoofer(ports.clear)]), []);
        await untilOthersReached(fixture, ports.encrypted);
        assert.deepEqual(await seenWithoutPolicy(fixture), ["control"]);
        // Control: the same attacks succeed once the firewall tables are removed.
        for (const { host } of fixture.hosts) disableOverlayGuard(host);
        deleteTables(fixture, "weft-encryption");
        await untilOpen(
          fixture,
          paths.filter(({ isBlockedTwice }) => isBlockedTwice !== true),
        );
      },
      { [overlayOption.encrypted]: "" },
    ));
