import assert from "node:assert/strict";
import { test } from "node:test";
import { needsKernel } from "../needs-kernel.ts";
import { sendFrom } from "../packets/index.ts";
import { labelled } from "./attack.ts";
import { waysByIpv6Header } from "./checksum-ways.ts";
import { withEars } from "./ears.ts";
import { sandboxOf } from "./overlay-scene.ts";
import { openAmong, untilOpen } from "./tunnel-attacks.ts";
import { tunnelGuardTests } from "./tunnel-guard-tests.ts";
import { withTunnelScene } from "./tunnel-scene.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

test("the tunnel firewall accepts every source port that VXLAN picks", () =>
  withTunnelScene("ipv4", ({ hosts: [one, two] }) =>
    withEars([two.sandbox.key], async (hear) => {
      // Flows hash onto 256 source ports. 3,000 flows miss a given port in about 1 of 100,000 runs.
      for (let round = 0; round < 30; round++) {
        const ports = Array.from({ length: 100 }, (_, i) => 10_000 + round * 100 + i);
        for (const port of ports)
          sendFrom(
            one.sandbox.key,
            { address: sandboxOf(2).ipv4, port },
            Buffer.from(labelled(String(port))),
          );
        await hear(...ports.map(String));
      }
    }),
  ));

test("a sandbox cannot forge a tunnel packet by having two bytes of its IPv6 header rewritten", () =>
  withTunnelScene("ipv6", async (scene) => {
    const ways = waysByIpv6Header(scene);
    assert.deepEqual(await openAmong(scene, ways), []);
    const { netns } = scene.hosts[0].host;
    netns.exec("nft", "flush chain inet weft-overlay nearly-tunnel");
    assert.deepEqual(
      await openAmong(scene, ways.slice(0, 1)),
      [],
      "the dual-stack rule matches any protocol",
    );
    netns.exec("nft", "flush chain inet weft-overlay forwarded-vxlan");
    await untilOpen(scene, ways);
    netns.exec("nft", "delete table ip6 card");
  }));

tunnelGuardTests("ipv4");
