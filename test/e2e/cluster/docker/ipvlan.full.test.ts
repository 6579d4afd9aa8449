import assert from "node:assert/strict";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { newestDocker } from "../../../support/peers/docker-releases.ts";
import { type DockerTests, runDockerTests, serve } from "./docker-fixture.ts";

needsKernel("vxlan", "nftables bridge", "ipvlan");

const tests: DockerTests = {
  async "ipvlan containers get the right default route in L2 and L3 mode and resolve each other"({
    nodes: [one],
    sh,
    createNetwork,
    eventually,
  }) {
    // All ipvlan links on a parent share one mode, so test the networks one at a time.
    for (const [mode, gateway, route] of [
      ["l2", ["--gateway", "10.88.0.1"], /^default via 10\.88\.0\.1 dev eth0/],
      ["l3", [], /^default dev eth0/],
    ] as const) {
      const options = ["-o", "parent=eth0", "-o", `ipvlan_mode=${mode}`, "--subnet", "10.88.0.0/24"];
      await createNetwork(mode, "-d", "ipvlan", ...options, ...gateway);
      await sh(`docker run -d --name web --network ${mode} ${serve}`);
      assert.match(await sh("docker exec web ip route"), route);
      assert.doesNotMatch(await sh("docker exec web ip link"), /eth1/);
      await eventually(`docker run --rm --network ${mode} box wget -qO- http://web/passwd`, /^root:/);
      await sh("docker rm -f web");
      await eventually("ip -brief link show type ipvlan; echo end", /^end$/);
      await one.ok("network", "rm", mode);
    }
  },
};

// Don't form a cluster: under CPU emulation, the extra load makes Docker time out waiting for containerd.
runDockerTests(newestDocker, tests, { joined: false });
