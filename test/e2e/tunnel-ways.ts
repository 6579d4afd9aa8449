import type { MacAddress } from "../../src/core/index.ts";
import { nodeMac } from "../../src/core/index.ts";
import { encryptedMark, tunnelMark, tunnelSourcePorts } from "../../src/kernel/index.ts";
import type { TestNetns } from "../netns-fixture.ts";
import {
  frame,
  inTwo,
  linkOf,
  packet,
  RawLink,
  type Route,
  type Sending,
  sendFrom,
  udp,
  vxlanPayload,
} from "../packets/index.ts";
import { uplink } from "./lan.ts";
import {
  gatewaysOf,
  neighbourAddresses,
  sandboxOf,
  strangerAddresses,
  strangerBridge,
  strangerGateways,
  strangerPort,
  underlayOf,
} from "./overlay-scene.ts";
import { foreignBridge, secondAddresses, type TunnelScene, withForeignRule } from "./tunnel-scene.ts";

/** A path over which an attacker tries to deliver a UDP payload to a tunnel port. */
export interface Way {
  readonly what: string;
  /** The number of the target host. */
  readonly host: 1 | 2;
  readonly send: (payload: Buffer) => unknown;
  /** Set if the path is blocked even without the tunnel firewall tables. */
  readonly isClosedTwice?: true;
}

/** Returns all attack paths to `port`, except for an underlay machine spoofing a node's address. */
export function waysTo(scene: TunnelScene, port: number): readonly Way[] {
  return [
    ...waysFromElsewhere(scene, port),
    ...waysWithinHost(scene, port),
    ...waysByRawSockets(scene, port),
    ...waysByOtherRules(scene, port),
  ];
}

/** Returns three variants of a UDP socket attack: plain, with IP options, and with segmentation. */
export function withTricks(what: string, host: Way["host"], netns: string, sending: Sending): readonly Way[] {
  // Rules that match on the VNI see only the first segment.
  const inParts = (payload: Buffer) => {
    const decoy = vxlanPayload(1, payload.subarray(8));
    sendFrom(
      netns,
      { sourcePort: nextSourcePort(), ...sending, segment: payload.length },
      Buffer.concat([decoy, payload]),
    );
  };
  const tricks = { plainly: {}, "with options": { hasOptions: true } };
  return [
    ...Object.entries(tricks).map(([how, trick]) =>
      bySocket(`${what}, ${how}`, host, netns, { ...sending, ...trick }),
    ),
    { what: `${what}, behind another VNI`, host, send: inParts },
  ];
}

/** Returns an attack path that uses an ordinary UDP socket owned by root. */
export function bySocket(what: string, host: Way["host"], netns: string, sending: Sending): Way {
  return {
    what,
    host,
    send: (payload) => sendFrom(netns, { sourcePort: nextSourcePort(), ...sending }, payload),
  };
}

/** Returns a link's broadcast and multicast addresses. `subnet` is its first three IPv4 octets. */
function everybody({ underlay }: TunnelScene, subnet: string): readonly string[] {
  return underlay === "ipv4" ? [`${subnet}.255`, "255.255.255.255", "224.0.0.1"] : ["ff02::1"];
}

/** Returns a link's link-local address if the underlay is IPv6. */
function linkLocal({ underlay }: TunnelScene, host: TestNetns, link: string): readonly string[] {
  const found = /fe80:[0-9a-f:]+/.exec(host.exec("ip", "address", "show", "dev", link)) ?? [];
  return underlay === "ipv6" ? [...found] : [];
}

function waysFromElsewhere(scene: TunnelScene, port: number): readonly Way[] {
  const { hosts, underlay, neighbour, stranger, farStranger, lodger } = scene;
  const [one, two, three] = hosts;
  const sandboxes = {
    "a sandbox of another network": stranger.key,
    "a sandbox of a node without networks": farStranger.key,
  };
  const onWire = [
    ["a neighbour", neighbour.path, "eth0"],
    ["a container with a macvlan", lodger.path, "eth0"],
    ["a program of a node", one.host.netns.path, uplink],
    ["a program of a node without networks", three.host.netns.path, uplink],
  ] as const;
  const node = { address: underlayOf(2)[underlay], port };
  const nearby = [...everybody(scene, "192.168.57"), ...linkLocal(scene, two.host.netns, uplink)];
  return [
    ...[...Object.entries(sandboxes), ...onWire].flatMap(([who, netns]) => [
      ...withTricks(`${who} to a node`, 2, netns, node),
      bySocket(`${who} by an IPv6 socket`, 2, netns, { ...node, isMapped: true }),
      ...withTricks(`${who} to a node's other address`, 2, netns, {
        address: secondAddresses[underlay],
        port,
      }),
    ]),
    ...onWire.flatMap(([who, netns, link]) =>
      nearby.map((address) => bySocket(`${who} to ${address}`, 2, netns, { address, port, link })),
    ),
    ...Object.entries(sandboxes).map(([who, netns]) =>
      bySocket(`${who} with weft's marks`, 2, netns, { ...node, mark: tunnelMark | encryptedMark }),
    ),
  ];
}

function waysWithinHost(scene: TunnelScene, port: number): readonly Way[] {
  const { hosts, underlay, stranger } = scene;
  const [{ host, sandbox }] = hosts;
  const [own, gateway] = [underlayOf(1)[underlay], gatewaysOf(1)[underlay]];
  const senders = [
    ["a program", host.netns.path, [{ ipv4: "127.0.0.1", ipv6: "::1" }[underlay], own, gateway]],
    ["a sandbox of another network", stranger.key, [strangerGateways[underlay], own]],
    ["a sandbox of the network", sandbox.key, [gateway, own]],
  ] as const;
  return [
    ...senders.flatMap(([who, netns, addresses]) =>
      addresses.flatMap((address) =>
        withTricks(`${who} to its host at ${address}`, 1, netns, { address, port }),
      ),
    ),
    ...everybody(scene, "10.77.0").map((address) =>
      bySocket(`a sandbox to ${address}`, 1, stranger.key, { address, port, link: "eth0" }),
    ),
  ];
}

let sent = 0;

/** Cycles through the tunnel source ports, so that a packet rarely matches an old conntrack entry. */
export function nextSourcePort(): number {
  const { from, to } = tunnelSourcePorts;
  return from + (sent++ % (to - from)); // the last one is `strangerPort`
}

/** Sends raw packets from a namespace's eth0 to the given MAC address. */
export async function sendRaw(netns: string, to: MacAddress, packets: readonly Buffer[]): Promise<void> {
  const link = RawLink.open(netns, "eth0");
  try {
    for (const one of packets) link.send(frame({ from: link.mac, to }, one));
  } finally {
    await link.close();
  }
}

/**
 * The MAC addresses reserved by IEEE 802.1Q. For most of them, a bridge delivers the frame to the host on the
 * ingress port instead of forwarding it.
 */
export const reservedMacs = Array.from(
  { length: 16 },
  (_, i) => `01:80:c2:00:00:0${i.toString(16)}` as MacAddress,
); // parseMac rejects multicast

function waysByRawSockets(scene: TunnelScene, port: number): readonly Way[] {
  const { hosts, underlay, neighbour, stranger, foreigner } = scene;
  const [one, two] = hosts;
  const [node1, node2, node3] = [underlayOf(1)[underlay], underlayOf(2)[underlay], underlayOf(3)[underlay]];
  const macOn1 = (link: string) => linkOf(one.host.netns.path, link).mac;
  const senders = {
    neighbour: [neighbour.path, linkOf(two.host.netns.path, uplink).mac],
    stranger: [stranger.key, macOn1(strangerBridge)],
    foreigner: [foreigner.path, macOn1(foreignBridge)],
    nested: [one.sandbox.key, nodeMac(2)],
  } as const;
  const raw =
    (who: keyof typeof senders, route: Route, split = (whole: Buffer): readonly Buffer[] => [whole]) =>
    (payload: Buffer) =>
      sendRaw(senders[who][0], senders[who][1], split(packet(route, udp(nextSourcePort(), port, payload))));
  const from = (source: string, target = node2): Route => ({ source, target });
  const inFragments = (whole: Buffer) => inTwo(whole, 8).toReversed();
  const [outside, inside] = [neighbourAddresses[underlay], strangerAddresses[underlay]];
  // The spoofed request makes the sandbox's packet a reply, so NAT gives it the host's source address.
  const asAnswer = async (payload: Buffer) => {
    await sendRaw(neighbour.path, macOn1(uplink), [packet(from(node2, node1), udp(port, strangerPort, ""))]);
    await sendRaw(...senders.stranger, [packet(from(inside), udp(strangerPort, port, payload))]);
  };
  const second = from(node1, secondAddresses[underlay]);
  const twice = { isClosedTwice: true } as const;
  return [
    { what: "a neighbour in fragments", host: 2, send: raw("neighbour", from(outside), inFragments) },
    { what: "a sandbox in fragments", host: 2, send: raw("stranger", from(inside), inFragments) },
    { what: "a forger to a node's other address", host: 2, send: raw("neighbour", second) },
    { what: "a sandbox as an answer of its published port", host: 2, send: asAnswer },
    { what: "another engine's container as a node", host: 1, send: raw("foreigner", from(node2, node1)) },
    ...[stranger.key, one.sandbox.key, foreigner.path].flatMap((netns, number) =>
      reservedMacs.slice(-1).map(
        (mac): Way => ({
          what: `container ${number} as a node by ${mac}`,
          host: 1,
          send: (payload) =>
            sendRaw(netns, mac, [packet(from(node2, node1), udp(nextSourcePort(), port, payload))]),
          // The main weft table blocks this too.
          ...twice,
        }),
      ),
    ),
    { what: "a sandbox as a node to its host", host: 1, send: raw("stranger", from(node2, node1)), ...twice },
    { what: "a sandbox as a node to another", host: 2, send: raw("stranger", from(node3)), ...twice },
    { what: "VXLAN in the overlay", host: 2, send: raw("nested", from(sandboxOf(1)[underlay])) },
    { what: "VXLAN in the overlay as a node", host: 2, send: raw("nested", from(node1)), ...twice },
  ];
}

function waysByOtherRules({ hosts, underlay }: TunnelScene, port: number): readonly Way[] {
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
