import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { startServer } from "../../support/peers/programs.ts";
import { until } from "../until.ts";
import { type ClusterFixture, clusterTests, joinWorker, outsideAddresses } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests({ joined: false });
const families = ["ipv4", "ipv6"] as const;

/**
 * Puts a black-hole router between the first two nodes. It drops packets above the MTU set by
 * {@link setPathMtu} without sending an ICMP error.
 */
async function addRouter({ nodes: [one, two], outside }: ClusterFixture): Promise<void> {
  const links = ["all", "switch"].map((link) => `net.ipv4.conf.${link}.send_redirects=0`);
  await outside.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", ...links);
  const chain = "add table ip quiet; add chain ip quiet out { type filter hook output priority 0; }";
  await outside.exec("nft", `${chain}; add rule ip quiet out icmp type destination-unreachable drop`);
  await one.exec("ip", "route", "add", two.ipv4, "via", outsideAddresses.ipv4);
  await two.exec("ip", "route", "add", one.ipv4, "via", outsideAddresses.ipv4);
}

async function setPathMtu({ nodes: [one, two], outside }: ClusterFixture, mtu: string): Promise<void> {
  for (const { ipv4 } of [one, two])
    await outside.exec("ip", "route", "replace", ipv4, "dev", "switch", "mtu", "lock", mtu);
}

clusterTest(
  "nodes join across an MTU black hole, and containers exchange packets of any size",
  async (fixture) => {
    const [one, two] = fixture.nodes;
    await addRouter(fixture);
    await setPathMtu(fixture, "1400");
    await one.ok("cluster", "init");
    await joinWorker(one, two);
    await one.ok("network", "create", "-d", "overlay", "--ipv6", "app");
    const near = await one.run("near", "--network", "app");
    const far = await two.run("far", "--network", "app");
    const server = await startServer(far.netns, "iperf3", ["--server", "--forceflush"], "Server listening");
    const measure = async (family: "ipv4" | "ipv6", ...options: readonly string[]) =>
      JSON.parse(await near.exec("iperf3", "--json", "--client", far.address(family), ...options)).end;
    /**
     * Whether at least one UDP packet of `length` bytes arrives. iperf may not count the last few packets.
     */
    const arrive = async (family: "ipv4" | "ipv6", length: number) =>
      (await measure(family, "--udp", "--length", String(length), "--blockcount", "20")).sum_received
        .packets > 0;
    const paths = async () => {
      const findings = await one.ok("doctor", "--format", "{{.Check}}: {{.Found}}");
      return findings.split("\n").filter((line) => line.startsWith("path"));
    };
    const untilMtu = async (mtu: number) => {
      for (const container of [near, far])
        await until("the interface MTU is updated", async () =>
          (await container.exec("ip", "link", "show", "eth0")).includes(` mtu ${mtu} `),
        );
    };
    const exchange = async () => {
      for (const family of families) {
        for (const length of [1000, 1300, 5000]) assert.ok(await arrive(family, length));
        for (const direction of [[], ["--reverse"]]) await measure(family, "--bytes", "20M", ...direction);
      }
    };
    try {
      await untilMtu(1350);
      await exchange();

      await setPathMtu(fixture, "1340");
      for (const family of families) assert.ok(!(await arrive(family, 1290)));
      assert.deepEqual(await paths(), [
        "path to node2: packets larger than 1340 bytes are dropped, although the local interface MTU is 1500",
      ]);
      await untilMtu(1290);
      await exchange();
    } finally {
      await server.stop();
    }
    for (const container of [near, far]) await container.remove();
    await one.ok("network", "rm", "app");
  },
);
