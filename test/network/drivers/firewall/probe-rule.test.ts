import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { socketAddress, sys } from "../../../../src/linux/kernel/index.ts";
import { NETLINK_NETFILTER, nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import { nodeGuardObjects, probeVni } from "../../../../src/network/drivers/firewall/overlay-guard.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { sendFrom } from "../../../support/packets/index.ts";

for (const [family, prefix, length] of [
  [4, "192.0.2.", "/24"],
  [6, "fd57::", "/64"],
] as const)
  test(`drops all VXLAN traffic except connectivity probes from a node with no network in common (IPv${family})`, () =>
    withNetns(2, async ([host, other]) => {
      const [own, node, external] = [`${prefix}1`, `${prefix}2`, `${prefix}3`];
      host.exec(
        "ip",
        "link",
        "add",
        "eth0",
        "up",
        "type",
        "veth",
        "peer",
        "name",
        "eth0",
        "netns",
        other.path,
      );
      other.exec("ip", "link", "set", "eth0", "up");
      for (const [netns, address] of [
        [host, own],
        [other, node],
        [other, external],
      ] as const)
        netns.exec(
          "ip",
          "address",
          "add",
          address + length,
          "dev",
          "eth0",
          ...(family === 6 ? ["nodad"] : []),
        );
      for (const object of nodeGuardObjects({ port: 4789, own: parseAddress(own), all: [] }, []))
        if (object.kind === "nft-table")
          nftables.commit(host.netlink(NETLINK_NETFILTER), nftables.createTable(object.definition));
      host.exec("nft", `add element inet weft overlay/nodes${family} { ${own}, ${node} }`);

      const fd = host.run(() => sys.socket(family === 4 ? sys.AF_INET : sys.AF_INET6, sys.SOCK_DGRAM, 0));
      sys.bind(fd, socketAddress(parseAddress(own), 4789), own);
      const tunnel = createSocket(`udp${family}`).bind({ fd });
      const send = (name: string, { source = node, sourcePort = 800, vni = probeVni, bytes = 82 }) => {
        const payload = Buffer.alloc(bytes);
        payload.writeUInt8(8);
        payload.writeUIntBE(vni, 4, 3);
        payload.write(`${name}.`, 8);
        sendFrom(other.path, { address: own, port: 4789, source, sourcePort }, payload);
      };
      send("another VNI", { vni: probeVni - 1 });
      send("room for a second packet", { bytes: 83 });
      send("no node", { source: external });
      send("a user's port", { sourcePort: 1024 });
      send("a probe", {});
      const [first] = await once(tunnel, "message");
      await once(tunnel.close(), "close");
      assert.equal(String(first).slice(8).split(".")[0], "a probe");
    }));
