import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { LinuxKernel, socketAddress, sys } from "../../../../src/linux/kernel/index.ts";
import { blockHostAccess, nodeGuardObjects } from "../../../../src/network/drivers/firewall/overlay-guard.ts";
import { until } from "../../../e2e/until.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { sendFrom } from "../../../support/packets/datagram.ts";

/** Each peer is a namespace, connected to the host through a bridge that has the peer's name. */
const peers = ["joiner", "node", "uplink", "docker", "isolated", "virbr0"] as const;
type Peer = (typeof peers)[number];
const mac = "02:00:00:00:00:01";

for (const family of [4, 6])
  test(`blocks container access to cluster ports and isolates internal overlays (IPv${family})`, () =>
    withNetns(["host", ...peers], async (netns) => {
      const { host } = netns;
      const at = (peer: Peer, last: number) =>
        family === 4 ? `10.0.${peers.indexOf(peer)}.${last}` : `fd0${peers.indexOf(peer)}::${last}`;
      const suffix = family === 4 ? "/24" : "/64 nodad";
      for (const peer of peers) {
        host.exec(
          "sh",
          "-ec",
          `ip link add name ${peer} address ${mac} up type bridge
          ip link add to-${peer} up master ${peer} type veth peer name eth0 netns ${netns[peer].path}
          ip address add ${at(peer, 1)}${suffix} dev ${peer}`,
        );
        netns[peer].exec(
          "sh",
          "-ec",
          `ip link set eth0 up; ip address add ${at(peer, 2)}${suffix} dev eth0
          ip neighbor add ${at(peer, 1)} lladdr ${mac} dev eth0; ip route add default via ${at(peer, 1)}`,
        );
      }
      host.exec("sh", "-ec", `echo 1 > /proc/sys/net/ipv${family}/conf/all/forwarding`);
      await until("the bridges have carrier", () => !host.exec("ip", "link").includes("NO-CARRIER"));

      const [own, other] = [parseAddress(at("joiner", 1)), parseAddress(at("node", 2))];
      const control = { ports: [2377, 7946], addresses: [other] };
      const guard = nodeGuardObjects({ port: 4789, own, all: [own], control }, ["uplink"]);
      const kernel = new LinuxKernel(host.path);
      for (const object of [...guard, blockHostAccess("isolated")])
        assert.deepEqual(await kernel.apply([{ op: "create", object }]), [undefined]);
      kernel.close();
      host.exec("sh", "-c", "nft list ruleset | unshare -n nft -f -");
      const note = "th dport { 80, 2377, 7946 } add @ports { meta l4proto . th dport }";
      host.exec(
        "nft",
        `table inet seen {
          set ports { type inet_proto . inet_service; flags dynamic; }
          chain in { type filter hook input priority 100; ${note}; }
          chain through { type filter hook forward priority 100; ${note}; }
        }`,
      );

      const seen = () => {
        const listed = host.exec("sh", "-c", "nft list set inet seen ports; nft flush set inet seen ports");
        return [...(listed.match(/(tcp|udp) \. \d+/g) ?? [])].sort();
      };
      const reached = (peer: Peer, address: string) => {
        for (const port of [80, 2377, 7946]) {
          const domain = family === 4 ? sys.AF_INET : sys.AF_INET6;
          const fd = netns[peer].run(() => sys.socket(domain, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0));
          sys.connectNow(fd, socketAddress(parseAddress(address), port), address);
          sys.close(fd);
        }
        sendFrom(netns[peer].path, { address, port: 7946 }, Buffer.of(0));
        return seen();
      };
      const all = ["tcp . 2377", "tcp . 7946", "tcp . 80", "udp . 7946"];
      for (const [peer, address, expected] of [
        ["docker", own, ["tcp . 80"]],
        ["docker", at("docker", 1), ["tcp . 80"]],
        ["docker", other, ["tcp . 80"]],
        ["docker", at("uplink", 2), all],
        ["joiner", own, all],
        ["node", own, all],
        ["virbr0", own, all],
        ["uplink", at("uplink", 1), all],
        ["isolated", at("isolated", 1), []],
      ] as const)
        assert.deepEqual(reached(peer, address), expected, `${peer} to ${address}`);

      sendFrom(netns.docker.path, { address: own, port: 7946, source: other }, Buffer.of(0));
      assert.deepEqual(seen(), [], "spoofed node address");
      sendFrom(host.path, { address: at("isolated", 2), port: 53, sourcePort: 80 }, Buffer.of(0));
      sendFrom(netns.isolated.path, { address: at("isolated", 1), port: 80, sourcePort: 53 }, Buffer.of(0));
      assert.deepEqual(seen(), ["udp . 80"], "reply from an internal overlay");
    }));
