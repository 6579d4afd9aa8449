// The rules match the WireGuard link by name only, so a veth can stand in for it on any kernel.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parsePrefix } from "../../../../src/core/index.ts";
import {
  acceptMark,
  LinuxKernel,
  sendDatagram,
  socketAddress,
  sys,
  wireguardMark,
} from "../../../../src/linux/kernel/index.ts";
import {
  closedUplink,
  probePort,
  wireguardGuard,
} from "../../../../src/network/drivers/firewall/wireguard-guard.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";

const ip = (netns: TestNetns, ...commands: readonly string[]) =>
  netns.exec("sh", "-ec", commands.map((one) => `ip ${one}`).join("; "));

/** Sends a datagram from an arbitrary source address. The kernel processes it synchronously. */
function send(
  from: TestNetns,
  source: string,
  destination: string,
  { mark = 0, port = probePort } = {},
): void {
  const [IP_TRANSPARENT, SO_MARK] = [19, 36];
  using socket = sys.own(from.run(() => sys.socket(sys.AF_INET, sys.SOCK_DGRAM, 0)));
  try {
    sys.setsockopt(socket.fd, sys.IPPROTO_IP, IP_TRANSPARENT, 1);
    sys.setsockopt(socket.fd, sys.SOL_SOCKET, SO_MARK, mark);
    sys.bind(socket.fd, socketAddress(parseAddress(source), 0), source);
    sys.connect(socket.fd, socketAddress(parseAddress(destination), port), destination);
    sendDatagram(socket.fd, Uint8Array.of(0));
  } catch (error) {
    assert.match(String(error), /EPERM/); // dropped by an output rule
  }
}

test("keeps traffic from leaking into or out of the WireGuard subnet", () =>
  withNetns(["host", "node", "outsider", "neighbor", "container"], async (netns) => {
    const { host, node, outsider, neighbor, container } = netns;
    const mac = "02:00:00:00:00:01";
    const pair = (name: string, other: TestNetns) =>
      `link add ${name} address ${mac} up type veth peer name eth0 netns ${other.path}`;
    ip(
      host,
      "link set lo up",
      pair("weft-wg", node),
      pair("lan", outsider),
      pair("port", container),
      `link add name br0 address ${mac} up type bridge`,
      "link set port master br0",
      pair("wire", neighbor),
      `link add name vmbr0 address ${mac} up type bridge`,
      "link set wire master vmbr0",
    );
    ip(
      host,
      ...[
        "198.19.0.1/16 dev weft-wg",
        "198.19.16.1 dev weft-wg",
        "192.0.2.1/24 dev lan",
        "10.0.0.1/24 dev br0",
        "10.1.0.1/24 dev vmbr0",
      ].map((one) => `address add ${one}`),
    );
    ip(host, "route add 198.19.0.9 dev lan");
    for (const other of [node, outsider, neighbor, container])
      ip(
        other,
        "link set lo up",
        "link set eth0 up",
        `neighbor add 169.254.0.1 lladdr ${mac} dev eth0`,
        "route add default via 169.254.0.1 dev eth0 onlink",
      );
    host.exec(
      "sh",
      "-c",
      "cd /proc/sys/net/ipv4; echo 1 > ip_forward; for link in conf/*; do echo 0 > $link/rp_filter; done",
    );
    const kernel = new LinuxKernel(host.path);
    const guard = wireguardGuard(
      parsePrefix("198.19.0.0/16"),
      parsePrefix("198.19.0.0/20"),
      parseAddress("198.19.0.1"),
    );
    for (const object of [guard, closedUplink("vmbr0")])
      assert.deepEqual(await kernel.apply([{ op: "create", object }]), [undefined]);
    kernel.close();
    const note = "meta l4proto udp add @passed { ip saddr . ip daddr }";
    host.exec(
      "nft",
      `table ip seen {
        set passed { type ipv4_addr . ipv4_addr; flags dynamic; }
        set relayed { type ipv4_addr . ipv4_addr; flags dynamic; }
        chain in { type filter hook input priority 100; ${note}; }
        chain out { type filter hook postrouting priority 100; ${note}; ct state untracked meta mark ${acceptMark} add @relayed { ip saddr . ip daddr }; }
      }`,
    );
    const rows: readonly (readonly [
      what: string,
      TestNetns,
      source: string,
      destination: string,
      passes: boolean,
      more?: { readonly mark?: number; readonly port?: number },
    ])[] = [
      ["peer to local node", node, "198.19.0.2", "198.19.0.1", true],
      ["its probe", node, "198.19.16.2", "198.19.16.1", true],
      ["peer to another port", node, "198.19.0.7", "198.19.0.1", true, { port: 9 }],
      ["peer to another port on the probe address", node, "198.19.0.7", "198.19.16.1", false, { port: 9 }],
      ["peer to another peer", node, "198.19.0.2", "198.19.0.3", true],
      ["peer to the local LAN", node, "198.19.0.2", "192.0.2.7", false],
      ["peer to the local node's LAN address", node, "198.19.0.2", "192.0.2.1", false],
      ["peer to container", node, "198.19.0.2", "10.0.0.2", false],
      ["an external host to the host", outsider, "192.0.2.7", "192.0.2.1", true],
      ["an external host to the node", outsider, "192.0.2.7", "198.19.0.1", false],
      ["an external host to another node", outsider, "192.0.2.7", "198.19.0.2", false],
      ["an external host spoofing a node", outsider, "198.19.0.4", "192.0.2.1", false],
      ["bridged machine to host", neighbor, "10.1.0.2", "10.1.0.1", true],
      ["bridged machine to local node", neighbor, "10.1.0.2", "198.19.0.1", false],
      ["bridged machine to peer", neighbor, "10.1.0.2", "198.19.0.2", false],
      ["container to peer", container, "10.0.0.2", "198.19.0.2", true],
      ["container to probe address", container, "10.0.0.2", "198.19.16.2", false],
      ["a container spoofing a node", container, "198.19.0.5", "198.19.0.2", false],
      ["host to itself", host, "198.19.0.1", "198.19.0.1", true],
      ["host to peer", host, "198.19.0.1", "198.19.0.2", true],
      ["host to peer via another route", host, "198.19.0.1", "198.19.0.9", false],
      ["WireGuard into itself", host, "198.19.0.1", "198.19.0.6", false, { mark: wireguardMark }],
    ];
    for (const [, from, source, destination, , more] of rows) send(from, source, destination, more);
    const listed = (set: string): readonly string[] =>
      host.exec("nft", `list set ip seen ${set}`).match(/[\d.]{7,} \. [\d.]+/g) ?? [];
    const passed = listed("passed");
    for (const [what, , source, destination, passes] of rows)
      assert.equal(passed.includes(`${source} . ${destination}`), passes, what);
    assert.deepEqual(listed("relayed"), ["198.19.0.2 . 198.19.0.3"]);
  }));
