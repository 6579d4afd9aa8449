import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type MacAddress, macFromBytes, parseMac } from "../../../../src/core/index.ts";
import { NETLINK_NETFILTER, nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import { droppedFloods, floodLimitObjects } from "../../../../src/network/drivers/firewall/flood-limit.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { allNodes, broadcastMac, frame, packet, RawLink, udp } from "../../../support/packets/index.ts";

const [known, unknown] = [parseMac("02:00:00:00:00:01"), parseMac("02:00:00:00:00:02")];

/** The small burst exceeds only the frame limit. The large burst exceeds only the byte limit. */
const small = { count: 15_000, bytes: 18 };
const large = { count: 900, bytes: 60_000 };

/** One simulated sandbox per test case, each connected to a bridge by a veth pair. */
const sandboxes = ["frames", "bytes", "unknown", "ipv6", "tagged", "unicast", "local"] as const;
type Sender = (typeof sandboxes)[number] | "br0" | "br1";

// A veth pair stands in for each tunnel. Only br0's tunnel is rate-limited.
const links = [
  ...["br0", "br1"].map((name) => `link add ${name} up mtu 65000 type bridge mcast_snooping 0`),
  ...["vx0", "vx1", ...sandboxes].flatMap((name) => [
    `link add to-${name} up mtu 65000 master ${["vx1", "local"].includes(name) ? "br1" : "br0"} type veth peer name ${name} mtu 65000`,
    `link set ${name} up`,
  ]),
];

test("rate-limits only the frames that a sender floods into the VXLAN tunnel", () =>
  withNetns(["host"], async ({ host }) => {
    // Disable IPv6 so that the links generate no background traffic.
    host.exec(
      "sh",
      "-c",
      `echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6; echo '${links.join("\n")}' | ip -batch -`,
    );
    const [table] = floodLimitObjects("to-vx0");
    assert.equal(table?.kind, "nft-table");
    const netfilter = host.netlink(NETLINK_NETFILTER);
    nftables.commit(netfilter, nftables.createTable(table.definition));
    host.exec(
      "nft",
      `add element bridge weft-lan tunnels { to-vx0 }; add element bridge weft-lan unicast { to-vx0 . ${known} }`,
    );
    const droppedBy = (port: string) =>
      Number(
        nftables.listElements(netfilter, droppedFloods, droppedFloods.type).find(({ key }) => key[0] === port)
          ?.packets ?? 0,
      );
    const inTunnel = () =>
      Number(
        /to-vx0:(?:\s+\d+){9}\s+(\d+)/.exec(
          host.run(() => readFileSync("/proc/thread-self/net/dev", "utf8")),
        )?.[1],
      );
    const opened: RawLink[] = [];

    /** Sends frames with varying source MACs until a frame is dropped. Returns how many got through. */
    const passing = (
      sender: Sender,
      to: MacAddress,
      { count, bytes }: typeof small,
      tag: { vlan?: number } = {},
    ) => {
      const link = RawLink.open(host.path, sender);
      opened.push(link);
      const data = packet({ source: "10.0.0.1", target: "10.0.0.2" }, udp(1, 1, Buffer.alloc(bytes)));
      const port = `to-${sender.replace(/^br/, "vx")}`; // host frames are counted under the tunnel name
      const before = inTunnel();
      for (let sent = 1; sent <= count; sent++) {
        link.send(frame({ from: macFromBytes(Buffer.of(2, 1, 0, 0, 0, sent % 256)), to, ...tag }, data));
        const dropped = sent % 100 === 0 ? droppedBy(port) : 0;
        if (dropped === 0) continue;
        assert.equal(inTunnel() - before, sent - dropped);
        return sent - dropped;
      }
      return "all";
    };
    const isLimited = (passed: number | "all", min: number) =>
      assert.ok(passed !== "all" && passed >= min, `${passed} frames passed`);

    try {
      isLimited(passing("frames", broadcastMac, small), 1000);
      isLimited(passing("bytes", broadcastMac, large), 16);
      isLimited(passing("unknown", unknown, large), 16);
      isLimited(passing("ipv6", allNodes.mac, large), 16);
      isLimited(passing("tagged", broadcastMac, large, { vlan: 5 }), 16);
      isLimited(passing("br0", unknown, large), 16);
      const few = { ...large, count: 100 };
      assert.deepEqual(
        [
          passing("unicast", known, few),
          passing("local", broadcastMac, few),
          passing("br1", broadcastMac, few),
        ],
        ["all", "all", "all"],
      );
    } finally {
      await Promise.all(opened.map((link) => link.close()));
    }
  }));
