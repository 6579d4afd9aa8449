import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayOption, tunnelPorts } from "../../src/drivers/index.ts";
import { encryptedMark, tunnelMark } from "../../src/kernel/index.ts";
import { needsKernel } from "../needs-kernel.ts";
import { RawLink, sendFrom, vxlanPort } from "../packets/index.ts";
import { families, labelled, labelsIn } from "./attack.ts";
import { uplink } from "./lan.ts";
import { sandboxOf, underlayOf } from "./overlay-scene.ts";
import { deleteTables, openAmong, quietPort, untilOpen, untilOthersReached } from "./tunnel-attacks.ts";
import { type TunnelScene, withTunnelScene } from "./tunnel-scene.ts";
import { type Way, waysTo, withTricks } from "./tunnel-ways.ts";
import { until } from "./until.ts";

needsKernel("vxlan", "nftables bridge", "macvlan", "ipvlan", "ESP");

const ports = tunnelPorts(vxlanPort);

function asFirstNode({ underlay }: TunnelScene, port: number) {
  return { source: underlayOf(1)[underlay], address: underlayOf(2)[underlay], port };
}

/**
 * Returns attack paths from an ipvlan container. Its packets traverse the host's `output` hook, where the
 * host might encrypt them.
 */
function waysByIpvlan(scene: TunnelScene): readonly Way[] {
  const [{ host: one }, { host: two }] = scene.hosts;
  const container = two.far; // an otherwise unused namespace
  one.netns.exec(
    "ip",
    ...`link add eth0 link ${uplink} netns ${container.path} type ipvlan mode l3`.split(" "),
  );
  container.exec("ip", "link", "set", "eth0", "up");
  for (const family of ["-4", "-6"]) container.exec("ip", family, "route", "add", "default", "dev", "eth0");
  const sending = { ...asFirstNode(scene, ports.encrypted), mark: tunnelMark | encryptedMark };
  return withTricks("an ipvlan container spoofing its host", 2, container.path, sending);
}

/** Flushes the IPsec policies, sends from a sandbox, and returns the labels visible on the wire. */
async function seenWithoutPolicy({ hosts: [one, two], underlay }: TunnelScene): Promise<readonly string[]> {
  const wire = RawLink.open(two.host.netns.path, uplink);
  const seen: string[] = [];
  try {
    one.host.netns.exec("ip", "xfrm", "policy", "flush");
    for (const [label, to] of Object.entries({ secret: sandboxOf(2), control: underlayOf(2) }))
      sendFrom(one.sandbox.key, { address: to[underlay], port: quietPort }, Buffer.from(labelled(label)));
    await until("the control packet has arrived", () => {
      seen.push(...labelsIn(wire.heard()));
      return seen.includes("control");
    });
    return seen;
  } finally {
    await wire.close();
  }
}

for (const underlay of families)
  test(`an encrypted network over ${underlay} accepts tunnel traffic only from nodes and drops spoofed packets`, () =>
    withTunnelScene(
      underlay,
      async (scene) => {
        const forger = (port: number) =>
          withTricks(`a forger to port ${port}`, 2, scene.neighbour.path, asFirstNode(scene, port));
        const ways = [...waysTo(scene, ports.encrypted), ...forger(ports.encrypted), ...waysByIpvlan(scene)];
        assert.deepEqual(await openAmong(scene, [...ways, ...forger(ports.clear)]), []);
        await untilOthersReached(scene, ports.encrypted);
        assert.deepEqual(await seenWithoutPolicy(scene), ["control"]);
        // Control: the same attacks succeed once the firewall tables are removed.
        deleteTables(scene, "weft-overlay", "weft-encryption");
        await untilOpen(
          scene,
          ways.filter(({ isClosedTwice }) => isClosedTwice !== true),
        );
      },
      { [overlayOption.encrypted]: "" },
    ));
