// The firewall trusts tracked packets, so these attacks try to get a spoofed packet tracked.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type MacAddress, nodeMac, parseMac } from "../../src/core/index.ts";
import { hostLinkName } from "../../src/network/drivers/bridge/plan.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { broadcastMac, linkOf, packet, udp } from "../support/packets/index.ts";
import { families, labeled } from "./attack.ts";
import { withCapture } from "./capture.ts";
import {
  gatewaysOf,
  neighborAddresses,
  outsiderAddresses,
  sandboxOf,
  withOverlay,
} from "./overlay-fixture.ts";
import { sendRaw } from "./tunnel-attack-paths.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter");

const datagram = (source: string, target: string, label: string) =>
  packet({ source, target }, udp(999, 999, labeled(label)));

test("a flow forged on a watched overlay reaches neither the host nor another network", () =>
  withOverlay("ipv4", async ({ hosts: [{ host, network, sandbox }], outsider }) => {
    await host.controller.createSandbox("sibling", { endpoints: [{ network }] }); // gives the bridge a port to flood to
    await host.controller.policies.watch(network.id);
    const portMac = linkOf(host.netns.path, hostLinkName(sandbox.endpoints()[0]?.id ?? assert.fail())).mac;
    const forge = async (source: string, target: string, mac: MacAddress) => {
      for (const unused of ["02:11:22:33:44:55", "02:57:00:00:00:00"])
        await sendRaw(sandbox.key, parseMac(unused), [datagram(target, source, "request")]);
      await sendRaw(sandbox.key, mac, [datagram(source, target, `reply to ${target} at ${mac}`)]);
    };
    for (const family of families)
      await withCapture([host.netns.path, outsider.key], async (waitFor) => {
        const [own, gateway] = [sandboxOf(1)[family], gatewaysOf(1)[family]];
        await forge(own, outsiderAddresses[family], portMac);
        for (const mac of [portMac, broadcastMac]) await forge(neighborAddresses[family], gateway, mac);
        await sendRaw(sandbox.key, nodeMac(1), [datagram(own, gateway, "control")]);
        assert.deepEqual([...(await waitFor("control"))], ["control"]);
      });
  }));

for (const [action, rule] of [
  ["tracks packets first", "ct zone set 0"],
  ["untracks all packets", "notrack"],
])
  for (const state of ["a watched", "an unwatched"])
    test(`drops only spoofed packets on ${state} overlay if another firewall ${action}`, () =>
      withOverlay("ipv4", async ({ hosts: [{ host, network, sandbox }] }) => {
        if (state === "a watched") await host.controller.policies.watch(network.id);
        host.netns.exec(
          "nft",
          `add table inet other; add chain inet other early { type filter hook prerouting priority -310; ${rule}; }`,
        );
        for (const family of families)
          await withCapture([host.netns.path], async (waitFor) => {
            const gateway = gatewaysOf(1)[family];
            await sendRaw(sandbox.key, broadcastMac, [
              datagram(neighborAddresses[family], gateway, "bridged"),
            ]);
            await sendRaw(sandbox.key, nodeMac(1), [
              datagram(neighborAddresses[family], gateway, "spoofed"),
              datagram(sandboxOf(1)[family], gateway, "control"),
            ]);
            assert.deepEqual([...(await waitFor("control"))], ["control"]);
          });
        host.netns.exec("nft", "delete table inet other");
      }));
