import type { MacAddress } from "../../src/core/index.ts";
import { nodeMac } from "../../src/core/index.ts";
import { encryptedMark, tunnelMark, tunnelSourcePorts } from "../../src/linux/kernel/index.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import {
  fragmentAt,
  frame,
  type IpHeader,
  linkOf,
  packet,
  RawLink,
  type SendOptions,
  sendFrom,
  udp,
  vxlanPayload,
} from "../support/packets/index.ts";
import { uplink } from "./lan.ts";
import {
  gatewaysOf,
  neighborAddresses,
  outsiderAddresses,
  outsiderBridge,
  outsiderGateways,
  outsiderPort,
  sandboxOf,
  underlayOf,
} from "./overlay-fixture.ts";
import { foreignBridge, secondAddresses, type TunnelFixture, withForeignRule } from "./tunnel-fixture.ts";

/** A path over which an attacker tries to deliver a UDP payload to a tunnel port. */
export interface AttackPath {
  readonly what: string;
  /** The number of the target host. */
  readonly host: 1 | 2;
  readonly send: (payload: Buffer) => unknown;
  /** Set if another defense still blocks this attack after the tunnel firewall is removed. */
  readonly isBlockedTwice?: true;
}

/** Returns the attacks on `port`. Excludes source address spoofing by a host on the underlay. */
export function attackPaths(fixture: TunnelFixture, port: number): readonly AttackPath[] {
  return [
    ...remotePaths(fixture, port),
    ...localPaths(fixture, port),
    ...rawSocketPaths(fixture, port),
    ...foreignRulePaths(fixture, port),
  ];
}

/** Returns three variants of a UDP socket attack: plain, with IP options, and with segmentation. */
export function socketVariants(
  what: string,
  host: AttackPath["host"],
  netns: string,
  sending: SendOptions,
): readonly AttackPath[] {
  // Hide the payload behind a decoy: rules that match on the VNI see only the first UDP segment.
  const segmented = (payload: Buffer) => {
    const decoy = vxlanPayload(1, payload.subarray(8));
    sendFrom(
      netns,
      { sourcePort: nextSourcePort(), ...sending, segment: payload.length },
      Buffer.concat([decoy, payload]),
    );
  };
  const variants = { plainly: {}, "with options": { hasOptions: true } };
  return [
    ...Object.entries(variants).map(([how, variant]) =>
      viaSocket(`${what}, ${how}`, host, netns, { ...sending, ...variant }),
    ),
    { what: `${what}, behind another VNI`, host, send: segmented },
  ];
}

/** Returns an attack path that uses an ordinary UDP socket owned by root. */
export function viaSocket(
  what: string,
  host: AttackPath["host"],
  netns: string,
  sending: SendOptions,
): AttackPath {
  return {
    what,
    host,
    send: (payload) => sendFrom(netns, { sourcePort: nextSourcePort(), ...sending }, payload),
  };
}

/** Returns a link's broadcast and multicast addresses. `subnet` is its first three IPv4 octets. */
function broadcasts({ underlay }: TunnelFixture, subnet: string): readonly string[] {
  return underlay === "ipv4" ? [`${subnet}.255`, "255.255.255.255", "224.0.0.1"] : ["ff02::1"];
}

/** Returns a link's link-local address if the underlay is IPv6. */
function linkLocal({ underlay }: TunnelFixture, host: TestNetns, link: string): readonly string[] {
  const found = /fe80:[0-9a-f:]+/.exec(host.exec("ip", "address", "show", "dev", link)) ?? [];
  return underlay === "ipv6" ? [...found] : [];
}

function remotePaths(fixture: TunnelFixture, port: number): readonly AttackPath[] {
  const { hosts, underlay, neighbor, outsider, farOutsider, macvlanGuest } = fixture;
  const [one, two, three] = hosts;
  const sandboxes = {
    "a sandbox of another network": outsider.key,
    "a sandbox of a node without networks": farOutsider.key,
  };
  const onWire = [
    ["a neighbor", neighbor.path, "eth0"],
    ["a container with a macvlan", macvlanGuest.path, "eth0"],
    ["a program of a node", one.host.netns.path, uplink],
    ["a program of a node without networks", three.host.netns.path, uplink],
  ] as const;
  const node = { address: underlayOf(2)[underlay], port };
  const nearby = [...broadcasts(fixture, "192.168.57"), ...linkLocal(fixture, two.host.netns, uplink)];
  return [
    ...[...Object.entries(sandboxes), ...onWire].flatMap(([who, netns]) => [
      ...socketVariants(`${who} to a node`, 2, netns, node),
      viaSocket(`${who} by an IPv6 socket`, 2, netns, { ...node, isMapped: true }),
      ...socketVariants(`${who} to a node's other address`, 2, netns, {
        address: secondAddresses[underlay],
        port,
      }),
    ]),
    ...onWire.flatMap(([who, netns, link]) =>
      nearby.map((address) => viaSocket(`${who} to ${address}`, 2, netns, { address, port, link })),
    ),
    ...Object.entries(sandboxes).map(([who, netns]) =>
      viaSocket(`${who} with weft's marks`, 2, netns, { ...node, mark: tunnelMark | encryptedMark }),
    ),
  ];
}

function localPaths(fixture: TunnelFixture, port: number): readonly AttackPath[] {
  const { hosts, underlay, outsider } = fixture;
  const [{ host, sandbox }] = hosts;
  const [own, gateway] = [underlayOf(1)[underlay], gatewaysOf(1)[underlay]];
  const senders = [
    ["a program", host.netns.path, [{ ipv4: "127.0.0.1", ipv6: "::1" }[underlay], own, gateway]],
    ["a sandbox of another network", outsider.key, [outsiderGateways[underlay], own]],
    ["a sandbox of the network", sandbox.key, [gateway, own]],
  ] as const;
  return [
    ...senders.flatMap(([who, netns, addresses]) =>
      addresses.flatMap((address) =>
        socketVariants(`${who} to its host at ${address}`, 1, netns, { address, port }),
      ),
    ),
    ...broadcasts(fixture, "10.77.0").map((address) =>
      viaSocket(`a sandbox to ${address}`, 1, outsider.key, { address, port, link: "eth0" }),
    ),
  ];
}

let sent = 0;

/** Cycles through the tunnel source ports, so that a packet rarely matches an old conntrack entry. */
export function nextSourcePort(): number {
  const { from, to } = tunnelSourcePorts;
  return from + (sent++ % (to - from)); // the last one is `outsiderPort`
}

/** Sends raw packets from a namespace's eth0 to the given MAC address. */
export async function sendRaw(netns: string, to: MacAddress, packets: readonly Buffer[]): Promise<void> {
  await using link = RawLink.open(netns, "eth0");
  for (const one of packets) link.send(frame({ from: link.mac, to }, one));
}

/**
 * The MAC addresses reserved by IEEE 802.1Q. For most of them, a bridge delivers the frame to the host on the
 * ingress port instead of forwarding it.
 */
export const reservedMacs = Array.from(
  { length: 16 },
  (_, i) => `01:80:c2:00:00:0${i.toString(16)}` as MacAddress,
); // parseMac rejects multicast

function rawSocketPaths(fixture: TunnelFixture, port: number): readonly AttackPath[] {
  const { hosts, underlay, neighbor, outsider, foreigner } = fixture;
  const [one, two] = hosts;
  const [node1, node2, node3] = [underlayOf(1)[underlay], underlayOf(2)[underlay], underlayOf(3)[underlay]];
  const macOn1 = (link: string) => linkOf(one.host.netns.path, link).mac;
  const senders = {
    neighbor: [neighbor.path, linkOf(two.host.netns.path, uplink).mac],
    outsider: [outsider.key, macOn1(outsiderBridge)],
    foreigner: [foreigner.path, macOn1(foreignBridge)],
    nested: [one.sandbox.key, nodeMac(2)],
  } as const;
  const raw =
    (who: keyof typeof senders, route: IpHeader, split = (whole: Buffer): readonly Buffer[] => [whole]) =>
    (payload: Buffer) =>
      sendRaw(senders[who][0], senders[who][1], split(packet(route, udp(nextSourcePort(), port, payload))));
  const from = (source: string, target = node2): IpHeader => ({ source, target });
  const inFragments = (whole: Buffer) => fragmentAt(whole, 8).toReversed();
  const [outside, inside] = [neighborAddresses[underlay], outsiderAddresses[underlay]];
  // Spoof a request first, so that NAT treats the attack as a reply and gives it the host's address.
  const asReply = async (payload: Buffer) => {
    await sendRaw(neighbor.path, macOn1(uplink), [packet(from(node2, node1), udp(port, outsiderPort, ""))]);
    await sendRaw(...senders.outsider, [packet(from(inside), udp(outsiderPort, port, payload))]);
  };
  const second = from(node1, secondAddresses[underlay]);
  const twice = { isBlockedTwice: true } as const;
  return [
    { what: "a neighbor in fragments", host: 2, send: raw("neighbor", from(outside), inFragments) },
    { what: "a sandbox in fragments", host: 2, send: raw("outsider", from(inside), inFragments) },
    { what: "a forger to a node's other address", host: 2, send: raw("neighbor", second) },
    { what: "a sandbox as an answer of its published port", host: 2, send: asReply },
    { what: "another engine's container as a node", host: 1, send: raw("foreigner", from(node2, node1)) },
    ...[outsider.key, one.sandbox.key, foreigner.path].flatMap((netns, number) =>
      reservedMacs.slice(-1).map(
        (mac): AttackPath => ({
          what: `container ${number} as a node by ${mac}`,
          host: 1,
          send: (payload) =>
            sendRaw(netns, mac, [packet(from(node2, node1), udp(nextSourcePort(), port, payload))]),
          // The main weft table blocks this too.
          ...twice,
        }),
      ),
    ),
    { what: "a sandbox as a node to its host", host: 1, send: raw("outsider", from(node2, node1)), ...twice },
    { what: "a sandbox as a node to another", host: 2, send: raw("outsider", from(node3)), ...twice },
    { what: "VXLAN in the overlay", host: 2, send: raw("nested", from(sandboxOf(1)[underlay])) },
    { what: "VXLAN in the overlay as a node", host: 2, send: raw("nested", from(node1)), ...twice },
  ];
}

function foreignRulePaths({ hosts, underlay }: TunnelFixture, port: number): readonly AttackPath[] {
  const [one, two] = [hosts[0].host.netns, hosts[1].host.netns];
  const address = underlayOf(2)[underlay];
  const other = 5000;
  const dnat = `udp dport ${other} dnat ${underlay === "ipv4" ? `ip to ${address}` : `ip6 to [${address}]`}:${port}`;
  const by = (host: TestNetns, chain: string, rule: string, to: number) => (payload: Buffer) =>
    withForeignRule(host, chain, rule, () =>
      sendFrom(one.path, { address, port: to, sourcePort: nextSourcePort() }, payload),
    );
  const [natOut, natIn] = ["type nat hook output priority -100", "type nat hook prerouting priority -100"];
  const untracked = by(one, "type filter hook output priority -350", "meta l4proto udp notrack", port);
  return [
    { what: "a program by its host's DNAT", host: 2, send: by(one, natOut, dnat, other) },
    { what: "a program by the other host's DNAT", host: 2, send: by(two, natIn, dnat, other) },
    { what: "a program of a host that tracks no UDP", host: 2, send: untracked },
  ];
}
