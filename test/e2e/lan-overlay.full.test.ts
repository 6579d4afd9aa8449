import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { vxlanPort } from "../support/packets/index.ts";
import { families } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import { lanOverlayTest } from "./lan-overlay-tests.ts";
import { attackPaths } from "./tunnel-attack-paths.ts";
import { openPaths } from "./tunnel-attacks.ts";
import { withTunnelFixture } from "./tunnel-fixture.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

for (const underlay of families) {
  lanOverlayTest(underlay);

  test(`a broadcast-enabled overlay accepts ${underlay} VXLAN traffic only from cluster nodes`, () =>
    withTunnelFixture(
      underlay,
      async (fixture) => {
        for (const value of ["0", "1"] as const) {
          for (const { host } of fixture.hosts) setBridgeNetfilter(host, value);
          assert.deepEqual(await openPaths(fixture, attackPaths(fixture, vxlanPort)), []);
        }
      },
      { [overlayOption.lan]: "" },
    ));
}
