import assert from "node:assert/strict";
import { test } from "node:test";
import { needsKernel } from "../support/needs-kernel.ts";
import { sendFrom } from "../support/packets/index.ts";
import { labeled } from "./attack.ts";
import { withCapture } from "./capture.ts";
import { ipv6HeaderAttacks } from "./checksum-attacks.ts";
import { sandboxOf } from "./overlay-fixture.ts";
import { openPaths, untilOpen } from "./tunnel-attacks.ts";
import { withTunnelFixture } from "./tunnel-fixture.ts";
import { tunnelGuardTests } from "./tunnel-guard-tests.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

test("the tunnel firewall accepts every source port that VXLAN picks", () =>
  withTunnelFixture("ipv4", ({ hosts: [one, two] }) =>
    withCapture([two.sandbox.key], async (waitFor) => {
      // Flows hash onto 256 source ports. With 3,000 flows, a given port goes unused in about 1 in 100,000
      // runs.
      for (let round = 0; round < 30; round++) {
        const ports = Array.from({ length: 100 }, (_, i) => 10_000 + round * 100 + i);
        for (const port of ports)
          sendFrom(one.sandbox.key, { address: sandboxOf(2).ipv4, port }, Buffer.from(labeled(String(port))));
        await waitFor(...ports.map(String));
      }
    }),
  ));

test("a sandbox cannot forge a tunnel packet by making checksum offload overwrite its IPv6 header", () =>
  withTunnelFixture("ipv6", async (fixture) => {
    const attacks = ipv6HeaderAttacks(fixture);
    assert.deepEqual(await openPaths(fixture, attacks), []);
    const { netns } = fixture.hosts[0].host;
    netns.exec("nft", "flush chain inet weft overlay/nearly-tunnel");
    assert.deepEqual(
      await openPaths(fixture, attacks.slice(0, 1)),
      [],
      "the dual-stack rule matches any protocol",
    );
    netns.exec("nft", "flush chain inet weft overlay/forwarded-vxlan");
    await untilOpen(fixture, attacks);
    netns.exec("nft", "delete table ip6 card");
  }));

tunnelGuardTests("ipv4");
