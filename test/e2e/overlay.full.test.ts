import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../src/core/index.ts";
import { conntrack, NETLINK_NETFILTER } from "../../src/linux/kernel/netlink/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { families } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import { disableOverlayGuard } from "./disable-guard.ts";
import { OverlayAttackers } from "./overlay-attacks.ts";
import { gatewaysOf, type OverlayHost, reachAll, sandboxOf, withOverlay } from "./overlay-fixture.ts";
import { linksIn } from "./test-host.ts";

needsKernel("vxlan", "nftables bridge");

/** Asserts that cross-host sandbox traffic bypasses conntrack, where it could match a stale entry. */
function assertUntracked({ host }: OverlayHost): void {
  const flows = conntrack.listFlows(host.netns.netlink(NETLINK_NETFILTER), {});
  const remote = families.map((family) => parseAddress(sandboxOf(2)[family]));
  assert.notEqual(flows.length, 0);
  assert.deepEqual(
    flows.filter(({ original }) => remote.includes(original.destination)),
    [],
  );
}

for (const underlay of families)
  test(`an overlay network over ${underlay} connects its sandboxes and blocks outsiders`, () =>
    withOverlay(underlay, async (fixture) => {
      const { hosts, neighbor } = fixture;
      const [one, two] = hosts;
      const agents = await Promise.all(hosts.map(({ host, sandbox }) => host.agent(sandbox)));
      const outside = await one.host.agent(neighbor);
      const program = await two.host.agent(two.host.netns);
      const attackers = new OverlayAttackers(fixture, underlay);
      try {
        for (const bridgeNetfilter of ["0", "1"] as const) {
          for (const { host } of hosts) setBridgeNetfilter(host, bridgeNetfilter);
          for (const family of families) {
            await reachAll(agents, outside, family);
            for (const protocol of ["tcp", "udp"] as const)
              assert.equal(await program.reach(sandboxOf(3)[family], protocol), gatewaysOf(2)[family]);
          }
          const refused = families.map((family) => `refused a program to another host over ${family}`);
          assert.deepEqual(await attackers.attack(), refused);
        }
        assertUntracked(one);
        assert.deepEqual(await one.host.controller.drift(), []);
        // Control: every attack succeeds once the overlay firewall rules are removed.
        for (const { host } of hosts) disableOverlayGuard(host);
        await attackers.expectDelivery();
      } finally {
        await attackers.close();
      }
      for (const { host, sandbox } of [one, two]) {
        await host.controller.repair();
        await sandbox.delete();
        await host.controller.idle();
      }
      // A node with no networks keeps only the firewall table and the links that reserve the tunnel
      // ports.
      assert.equal(two.host.netns.exec("nft", "list", "tables"), "table inet weft\n");
      assert.deepEqual(linksIn(two.host.netns), ["lo", "up2", "weft-udp4789", "weft-udp4790"]);
    }));
