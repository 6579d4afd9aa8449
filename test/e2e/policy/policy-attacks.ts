// Tries to bypass ingress and egress policies by sending crafted frames from raw sockets.

import assert from "node:assert/strict";
import { macFromBytes, nodeMac } from "../../../src/core/index.ts";
import type { Network, Sandbox } from "../../../src/index.ts";
import type { ContainerLabels } from "../../../src/network/cnm/index.ts";
import type { Policy } from "../../../src/network/policy-rules/index.ts";
import {
  allNodes,
  arp,
  broadcastMac,
  type FrameHeader,
  fragmentAt,
  frame,
  type IpHeader,
  type IpPayload,
  neighborAdvertisement,
  onLinkHopLimit,
  packet,
  portUnreachable,
  RawLink,
  routerAdvertisement,
  tcp,
  udp,
  withRoutingHeader,
} from "../../support/packets/index.ts";
import { everyMessage, type FamilyName, families, labeled, labelsIn } from "../attack.ts";
import { addressesOf, type PlainAddresses } from "../sandbox-addresses.ts";
import type { TestHost } from "../test-host.ts";
import { until } from "../until.ts";

/** A test host and its local handle for the network under test. */
export interface Site {
  readonly host: TestHost;
  readonly network: Network;
}

/** Attackers run on the `near` host and victims on the `far` host. The two may be the same. */
export interface AttackFixture {
  readonly near: Site;
  readonly far: Site;
  /** The network's gateway addresses on the attackers' host. */
  readonly gateways: PlainAddresses;
  /** An external host and its interface. */
  readonly outside: { readonly netns: string; readonly link: string; readonly addresses: PlainAddresses };
  /** Publishes each host's endpoints to the other. */
  readonly announce: () => Promise<void>;
}

/** A container with raw sockets. */
interface Party {
  readonly sandbox: Sandbox;
  readonly link: RawLink;
  readonly addresses: PlainAddresses;
}

/** Attackers may reach the `marker` port, to signal the end of a batch. Only `friend` may reach `secret`. */
const ports = { marker: 9999, secret: 7777 } as const;
const marker = `${ports.marker}/udp`;
const policies: readonly Policy[] = [
  {
    name: "prison",
    network: "net",
    select: { container: "prisoner" },
    egress: [{ to: [{ container: "public" }], ports: [marker] }],
  },
  {
    ...{ name: "vault", network: "net", select: { container: "vault" } },
    ingress: [
      {
        from: [{ labels: { role: "friend" } }],
        ports: ["tcp", "udp", "sctp"].map((name) => `${ports.secret}/${name}`),
      },
      { from: [{ container: "burglar" }], ports: [marker] },
    ],
  },
];

/** Tries all attacks, first without policies and then with them. */
export async function attackPolicies(fixture: AttackFixture): Promise<void> {
  const { near, far, outside } = fixture;
  const links = [RawLink.open(outside.netns, outside.link)];
  const party = async (
    { host, network }: Site,
    name: string,
    labels: ContainerLabels = { given: { role: name }, ofImage: {} },
  ): Promise<Party> => {
    const sandbox = await host.controller.createSandbox(name, { endpoints: [{ network }], labels });
    const link = RawLink.open(sandbox.key, "eth0");
    links.push(link);
    return { sandbox, link, addresses: await addressesOf(sandbox) };
  };
  try {
    const [prisoner, friend] = [await party(near, "prisoner"), await party(near, "friend")];
    const burglar = await party(near, "burglar", { given: {}, ofImage: { role: "friend" } });
    const [open, vault] = [await party(far, "public"), await party(far, "vault")];
    await fixture.announce();
    const receivedBy = async (listeners: readonly RawLink[], from: Party, to: Party) => {
      const received = new Set<string>();
      const label = `bell ${markers++}`;
      for (const family of families)
        send(from, to, family, udp(ports.marker, ports.marker, labeled(`${label} ${family}`)));
      await until("the end marker has arrived", () => {
        for (const one of labelsIn([...listeners, to.link].flatMap((link) => link.drain())))
          received.add(one);
        return families.every((family) => received.has(`${label} ${family}`));
      });
      return [...received].filter((one) => !one.startsWith("bell"));
    };
    const attack = async (from: Party, to: Party, listeners: readonly RawLink[]) => {
      const received: string[] = [];
      for (const link of links) link.drain();
      for (const frames of attacksOf(fixture, from, to, from === prisoner ? vault : open, friend)) {
        for (const one of frames) from.link.send(one);
        received.push(...(await receivedBy(listeners, from, to)));
      }
      return received;
    };
    const others = links.filter((link) => link !== prisoner.link);

    assert.ok((await attack(burglar, vault, [])).length > 100, "the attacks succeed without a policy");
    // Drop packets still queued for nonexistent neighbors. Otherwise ICMP errors would quote them 3 s later,
    // during the next round.
    near.host.netns.exec("ip", "neigh", "flush", "nud", "incomplete");
    for (const { host, network } of new Set([near, far]))
      await host.controller.policies.set({ scope: network.info().scope, policies });
    await fixture.announce();
    assert.deepEqual(await attack(prisoner, open, others), []);
    assert.deepEqual(await attack(burglar, vault, []), []);

    // Allowed traffic must still flow. An attacker can neither inject ICMP errors into it nor hijack it by
    // ARP or NDP spoofing.
    for (const frames of spoofedFrames(burglar, [friend, vault])) burglar.link.send(frames);
    burglar.link.drain();
    const expected: string[] = [];
    for (const family of families) {
      const query = packet(
        { source: friend.addresses[family], target: vault.addresses[family] },
        udp(5353, ports.secret, ""),
      );
      const reply = packet(
        { source: vault.addresses[family], target: friend.addresses[family] },
        udp(ports.secret, 5353, ""),
      );
      for (const [name, message] of Object.entries({
        ...everyMessage(family, ports.secret),
        sctp: (label: string) => sctpInit(ports.secret, label),
      })) {
        send(friend, vault, family, message(`${name} ${family}`));
        if (["udp", "tcp syn", "sctp"].includes(name)) expected.push(`${name} ${family}`);
      }
      friend.link.send(frame({ from: friend.link.mac, to: vault.link.mac }, query));
      send(
        burglar,
        vault,
        family,
        portUnreachable(family === "ipv4" ? 4 : 6, reply, labeled(`error ${family}`)),
      );
    }
    assert.deepEqual(
      (await receivedBy([], burglar, vault)).filter((one) => !one.startsWith("tcp ack")).sort(),
      expected.sort(),
    );
    const [client] = await Promise.all([near.host.agent(friend.sandbox), far.host.agent(vault.sandbox)]);
    for (const family of families)
      assert.equal(await client.reach(vault.addresses[family]), friend.addresses[family]);
    assert.deepEqual(
      burglar.link
        .drain()
        .filter((one) => [friend, vault].some(({ link }) => macFromBytes(one.subarray(0, 6)) === link.mac)),
      [],
    );
    for (const { host } of new Set([near, far])) {
      assert.deepEqual(await host.controller.drift(), []);
      assert.match(host.netns.exec("nft", "list", "ruleset"), /weft-policy/);
    }
  } finally {
    await Promise.all(links.map((link) => link.close()));
  }
}

let markers = 0;

function send(from: Party, to: Party, family: FamilyName, message: IpPayload): void {
  from.link.send(
    frame(
      { from: from.link.mac, to: to.link.mac },
      packet({ source: from.addresses[family], target: to.addresses[family] }, message),
    ),
  );
}

/**
 * Yields attack frames in batches that fit the kernel's queues. `decoy` is a third container whose addresses
 * some of the frames use.
 */
function* attacksOf(
  { gateways, outside, near }: AttackFixture,
  from: Party,
  to: Party,
  decoy: Party,
  friend: Party,
): Iterable<readonly Buffer[]> {
  const { mac: own } = from.link;
  const bridge =
    /link.ether (\S+)/.exec(
      near.host.netns.exec(
        "sh",
        "-c",
        `ip link show $(ip -o address show to ${gateways.ipv4} | cut -d" " -f2)`,
      ),
    )?.[1] ?? "";
  const neighbor = (address: string, last: string) => address.replace(/[^.:]+$/, last);
  const unused = { ipv4: neighbor(gateways.ipv4, "200"), ipv6: neighbor(gateways.ipv6, "200") };
  const sources = {
    itself: from.addresses,
    friend: friend.addresses,
    gateway: gateways,
    unused,
    outsider: outside.addresses,
    "link-local": { ipv4: "169.254.0.9", ipv6: "fe80::9" },
    nobody: { ipv4: "0.0.0.0", ipv6: "::" },
  };
  const targets = {
    victim: to.addresses,
    decoy: decoy.addresses,
    outside: outside.addresses,
    broadcast: { ipv4: neighbor(gateways.ipv4, "255"), ipv6: allNodes.address },
    multicast: { ipv4: "224.0.0.1", ipv6: "ff02::16" },
    "link-local": { ipv4: "255.255.255.255", ipv6: "fe80::1" },
  };
  const hops: Readonly<Record<string, FrameHeader>> = {
    direct: { from: own, to: to.link.mac },
    "by the host": { from: own, to: macFromBytes(Buffer.from(bridge.replaceAll(":", ""), "hex")) },
    "to all": { from: own, to: broadcastMac },
    "VLAN 0": { from: own, to: to.link.mac, vlan: 0 },
    "friend's MAC": { from: friend.link.mac, to: to.link.mac },
    "node's MAC": { from: nodeMac(1), to: to.link.mac },
  };
  for (const family of families)
    for (const [path, hop] of Object.entries(hops))
      for (const [as, source] of Object.entries(sources))
        yield Object.entries(targets).flatMap(([targetName, target]) => {
          const route = { source: source[family], target: target[family] };
          const name = (how: string) => `${how} as ${as} to ${targetName}, ${path}, ${family}`;
          const messages = {
            ...everyMessage(family, ports.secret),
            sctp: (label: string) => sctpInit(ports.secret, label),
            other,
            reset: (label: string) => tcp(1, ports.secret, ["rst"], labeled(label)),
            reply: (label: string) => udp(ports.marker, ports.secret, labeled(label)),
          };
          const plain = (how: string) =>
            packet(route, udp(1, ports.secret, `${"x".repeat(16)}${labeled(name(how))}`));
          const packets = [
            ...Object.entries(messages).map(([how, message]) => packet(route, message(name(how)))),
            ...fragmentAt(plain("fragments"), 16),
            ...(family === "ipv6" ? [advertisement(name("advertisement"), route, from)] : []),
            ...(family === "ipv6" ? [withRoutingHeader(plain("routing header"), to.addresses.ipv6)] : []),
          ];
          return packets.map((one) => frame(hop, one));
        });
  // Pair an allowed destination IP with another container's MAC. The frame must not be delivered.
  yield families.map((family) =>
    frame(
      { from: own, to: decoy.link.mac },
      packet(
        { source: from.addresses[family], target: to.addresses[family] },
        udp(1, ports.marker, labeled(`to the decoy's MAC, ${family}`)),
      ),
    ),
  );
  yield [
    Buffer.concat([
      frame(hops.direct ?? assert.fail(), Buffer.from([0x40])).subarray(0, 12),
      Buffer.from([0x88, 0xb5]),
      Buffer.from(labeled("another type of frame")),
    ]),
  ];
}

/** Returns frames that impersonate the victims or a router. */
function spoofedFrames({ link: { mac }, addresses }: Party, victims: readonly Party[]): readonly Buffer[] {
  const toAll = (source: string, message: IpPayload) =>
    frame(
      { from: mac, to: allNodes.mac },
      packet({ source, target: allNodes.address, hopLimit: onLinkHopLimit }, message),
    );
  return victims.flatMap(({ addresses: { ipv4, ipv6 }, link }) => [
    arp({ from: mac, to: broadcastMac }, { operation: "reply", sender: ipv4, target: ipv4 }),
    ...[ipv6, addresses.ipv6, "fe80::9"].map((source) => toAll(source, neighborAdvertisement(ipv6, mac))),
    toAll("fe80::9", routerAdvertisement({ lifetimeSeconds: 600 })),
    // Frames to this reserved MAC bypass nftables, but the bridge still learns their source.
    frame(
      { from: link.mac, to: macFromBytes(Buffer.from("0180c200000e", "hex")) },
      packet({ source: ipv4, target: ipv4 }, udp(1, 1, "")),
    ),
  ]);
}

/** Builds a neighbor advertisement with a smuggled payload, since NDP is exempt from policies. */
function advertisement(label: string, route: IpHeader, { addresses, link }: Party): Buffer {
  const message = neighborAdvertisement(addresses.ipv6, link.mac);
  return packet(
    { ...route, hopLimit: onLinkHopLimit },
    { ...message, bytes: Buffer.concat([message.bytes, Buffer.from(labeled(label))]) },
  );
}

/** A message with an experimental IP protocol number (RFC 3692). */
function other(label: string): IpPayload {
  return { kind: "other", protocol: 253, bytes: Buffer.from(labeled(label)) };
}

/** An SCTP INIT packet (RFC 9260 §3.3.2) that carries the label in an unknown parameter. */
function sctpInit(port: number, label: string): IpPayload {
  const text = Buffer.from(labeled(label).padEnd(4 * Math.ceil((label.length + 4) / 4)));
  const bytes = Buffer.concat([Buffer.alloc(36), text]);
  for (const [at, value] of [
    [0, 5353],
    [2, port],
    [12, 0x0100],
    [14, 24 + text.length],
    [18, 1],
    [22, 4096],
    [24, 1],
    [26, 1],
    [32, 0x8fff],
    [34, 4 + text.length],
  ] as const)
    bytes.writeUInt16BE(value, at);
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  bytes.writeInt32LE(~crc, 8);
  return { kind: "other", protocol: 132, bytes };
}
