import { type Family, familyOf, type IpAddress, type MacAddress } from "../../core/index.ts";
import {
  bridgedMark,
  elementOf,
  hostNetns,
  type KernelObject,
  linkGroup,
  type NftTableObject,
  overlayTableName,
  tunnelMark,
  tunnelSourcePorts,
} from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
import { clusterPortSets, controlChains, etcdChains, fromBridgeToControl, toEtcd } from "./cluster-ports.ts";
import { beforeIp, bypassesBridge, isSpoofed, isUntracked, notrack } from "./filter.ts";

const {
  accept,
  ct,
  drop,
  goTo,
  jump,
  limit,
  masked,
  match,
  meta,
  payload,
  payloadBits,
  priorities,
  rules,
  set,
  setMeta,
  withBits,
} = nftables;

/** The UDP ports of a cluster's tunnels, on all its hosts. */
export interface TunnelPorts {
  readonly clear: number;
  /** It takes only packets that IPsec has decrypted. */
  readonly encrypted: number;
}

/** Returns the ports of a cluster with this data path port. */
export function tunnelPorts(port: number): TunnelPorts {
  return { clear: port, encrypted: port + 1 };
}

const sets = {
  /** The VTEP address of each node. This host's own address is among them. */
  nodes4: { key: ["ipv4_addr"] },
  nodes6: { key: ["ipv6_addr"] },
  /** The addresses of the other hosts that share a network with this host. */
  peers4: { key: ["ipv4_addr"] },
  peers6: { key: ["ipv6_addr"] },
  /** Bridges of overlay networks. */
  overlays: { key: ["ifname"] },
  /** The MAC address that this host has on these bridges. */
  macs: { key: ["ether_addr"] },
  ...clusterPortSets,
  /** Bridges of internal overlay networks. */
  internal: { key: ["ifname"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const element = elementOf(overlayTableName, sets);

/** Matches packets that came through a tunnel, or that a bridge has marked on their way into one. */
export const isMarked = match(masked(meta("mark"), tunnelMark), "==", tunnelMark);
/** Makes a packet match {@link isMarked}. */
const addMark = setMeta("mark", withBits(meta("mark"), tunnelMark));
/**
 * Matches packets that a program of this host has written. A tunnel's packet keeps the socket of the program whose data it
 * carries, but then it has the mark. The sockets of sandboxes are in other namespaces, and have no owner here.
 */
export const isFromProgram = [
  match(meta("skuid"), ">=", 0),
  match(masked(meta("mark"), tunnelMark), "==", 0),
] as const;

const fromPeerToNode = (header: "ip" | "ip6", family: Family) => [
  match(payload(`${header} saddr`), "in", set(`peers${family}`)),
  match(payload(`${header} daddr`), "in", set(`nodes${family}`)),
  match(payload("udp sport"), "==", tunnelSourcePorts),
];

/**
 * Matches a packet that a tunnel would take if it were UDP and came to its port: a VXLAN header with a VNI other than 0
 * (RFC 7348 §5).
 */
const hasVxlanHeader = [
  match(payloadBits("transport", 64, 32), "==", 0x0800_0000),
  match(payloadBits("transport", 96, 24), "!=", 0),
  match(payloadBits("transport", 120, 8), "==", 0),
] as const;

const betweenNodes = (header: "ip" | "ip6", family: Family) => [
  match(payload(`${header} saddr`), "in", set(`nodes${family}`)),
  match(payload(`${header} daddr`), "in", set(`nodes${family}`)),
];

/** The VNI of the probes that nodes send to each other. No network has it. */
export const probeVni = 2 ** 24 - 1;
/** Matches a tunnel's packets with this VNI. */
export const hasProbeVni = match(payloadBits("transport", 96, 24), "==", probeVni);

/**
 * Matches a probe, which any node may send. It is at most a TCP SYN inside the tunnel. So if the kernel splits it, no second part has
 * room for an IP header.
 */
const isProbe = (header: "ip" | "ip6", family: Family) => [
  ...betweenNodes(header, family),
  match(payload("udp sport"), "==", tunnelSourcePorts),
  hasProbeVni,
  match(meta("length"), "<=", family === 4 ? 110 : 130),
  limit(probesPerSecond, 1, probesPerSecond),
];
/** Each probe costs the daemon some time. */
const probesPerSecond = 2000;

/** Just before conntrack joins fragments (NF_IP_PRI_CONNTRACK_DEFRAG of linux/netfilter_ipv4.h). */
export const beforeReassembly = -401;

/** The chains that judge packets to the tunnels' ports. Only such packets meet their rules. */
const judgingChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  arriving: {
    rules: rules("inet", [
      [match(payload("ip saddr"), "in", set("nodes4")), goTo("from-node")],
      [match(payload("ip6 saddr"), "in", set("nodes6")), goTo("from-node")],
    ]),
  },
  "from-node": {
    rules: rules("inet", [
      // A container on any bridge can write a node's address into its packets, also one of another engine.
      [match(meta("iifkind"), "==", "bridge"), isSpoofed, drop],
      // The packet inside keeps the mark. Without a conntrack entry, no NAT can lead the packet to a sandbox.
      [addMark, notrack, accept],
    ]),
  },
  // A tunnel listens on all addresses of the host, but the other hosts guard only one of them. A tracked packet was sent to
  // another port or address, and NAT has led it here.
  receiving: {
    rules: rules("inet", [
      [isUntracked, ...fromPeerToNode("ip", 4), accept],
      // An extension header can hide the UDP header from the sender's rules; see the chain `forward`.
      [isUntracked, match(payload("ip6 nexthdr"), "==", "udp"), ...fromPeerToNode("ip6", 6), accept],
      [isUntracked, ...isProbe("ip", 4), accept],
      [isUntracked, match(payload("ip6 nexthdr"), "==", "udp"), ...isProbe("ip6", 6), accept],
      [drop],
    ]),
  },
  // A node may route another program's tunnels between the other nodes.
  "forwarded-vxlan": {
    rules: rules("inet", [
      [match(payload("ip saddr"), "in", set("nodes4")), accept],
      [match(payload("ip6 saddr"), "in", set("nodes6")), accept],
      [goTo("no-tunnel")],
    ]),
  },
  // The packet would arrive with this host's address, so the other host could not tell it from a tunnel's packet.
  "no-tunnel": {
    rules: rules("inet", [
      [match(payload("ip daddr"), "in", set("nodes4")), drop],
      [match(payload("ip6 daddr"), "in", set("nodes6")), drop],
    ]),
  },
};

/**
 * Drops the IPv6 packets that become a tunnel's if two neighbouring bytes of the IPv6 header change. It reads bytes, not protocols,
 * because the next header can change. The offsets are in bits: RFC 8200 §3 and §4.5, and RFC 7348 §5.
 */
function nearlyTunnelChain({ clear, encrypted }: TunnelPorts): nftables.ChainDefinition {
  const afterHeader = (offset: number, length: number) => payloadBits("network", 320 + offset, length);
  const ports = { from: clear, to: encrypted };
  return {
    rules: rules("inet", [
      // A datagram for a tunnel, with any next header and any destination.
      [match(afterHeader(16, 16), "==", ports), match(afterHeader(64, 32), "==", 0x0800_0000), drop],
      // Its first fragment. The receiver would remove the fragment's header before its rules see the packet.
      [
        match(afterHeader(80, 16), "==", ports),
        match(afterHeader(0, 8), "==", 17),
        match(afterHeader(16, 16), "<", 8),
        drop,
      ],
    ]),
  };
}

/** Returns a base chain that accepts what its rules do not drop. */
export function filterChain(
  hook: nftables.ChainHook["hook"],
  priority: number,
  clauses: readonly (readonly nftables.Clause[])[],
): nftables.ChainDefinition {
  return { hook: { type: "filter", hook, priority, policy: "accept" }, rules: rules("inet", clauses) };
}

/**
 * VXLAN has no authentication, so this table lets only the tunnels of the cluster's hosts send to the tunnels' ports. It never
 * trusts a VNI: the kernel may split a packet after the rules have seen it, and each part has a VNI of its own.
 *
 * Every packet between the hosts passes these rules, so they are few. VXLAN packets get no conntrack entry, which would cost
 * more than all the rules.
 */
function guardTable({ clear, encrypted }: TunnelPorts): NftTableObject {
  const toTunnel = match(payload("udp dport"), "==", { from: clear, to: encrypted });
  const chains = {
    // A packet counts as arrived where its last fragment did. So each fragment has to prove its own way.
    fragments: filterChain("prerouting", beforeReassembly, [
      [match(meta("iifkind"), "==", "bridge"), goTo("from-bridge")],
      [bypassesBridge, drop],
      // A tunnel that is no port of a bridge would hand its frames to the host itself.
      [match(meta("iifgroup"), "==", linkGroup), match(meta("iifkind"), "==", "vxlan"), drop],
    ]),
    "from-bridge": {
      rules: rules("inet", [
        [...betweenNodes("ip", 4), isSpoofed, drop],
        [...betweenNodes("ip6", 6), isSpoofed, drop],
      ]),
    },
    // The chain `raw` of weft's other table passes untracked packets, so it runs later.
    raw: filterChain("prerouting", priorities.raw - 1, [
      [toTunnel, jump("arriving")],
      // With br_netfilter, an answer that only passes the bridge could match an older connection of the host itself,
      // and would be translated like it.
      [
        match(meta("iifname"), "in", set("overlays")),
        match(payload("ether daddr"), "!=", set("macs")),
        notrack,
      ],
    ]),
    input: filterChain("input", priorities.filter - 2, [
      [toTunnel, goTo("receiving")],
      [...fromBridgeToControl, jump("to-control")],
      // Containers on an internal overlay may only ping their host and reply to it.
      [
        match(meta("iifname"), "in", set("internal")),
        match(ct("state"), "lacks", "established"),
        match(meta("l4proto"), "!=", ["icmp", "icmpv6"]),
        drop,
      ],
      [...toEtcd, goTo("to-own-etcd")],
      // A frame to the MAC address of a bridge's port is not tracked, so it is never new.
      [isUntracked, match(payload("tcp dport"), "in", set("etcd")), goTo("to-own-etcd")],
    ]),
    forward: filterChain("forward", priorities.filter - 2, [
      [...fromBridgeToControl, jump("forwarded-control")],
      // Sandboxes on other hosts cannot use this host as a router.
      [
        match(masked(meta("mark"), tunnelMark | bridgedMark), "==", tunnelMark),
        match(ct("state"), "has", "new"),
        drop,
      ],
      // A bridge hands a frame to the host also if it has the MAC address of a port. The host would route it without NAT.
      [
        isUntracked,
        match(meta("oifname"), "!=", set("overlays")),
        match(meta("iifname"), "in", set("overlays")),
        drop,
      ],
      // With NET_RAW, a container chooses where the network card writes its packet's checksum (PACKET_VNET_HDR of packet(7)).
      // So two bytes can change after all rules. IPv6 has no checksum that protects its own header.
      [match(meta("nfproto"), "==", "ipv6"), match(ct("state"), "lacks", "untracked"), jump("nearly-tunnel")],
      // The two bytes can be the protocol, the port or a part of the VXLAN header, but only one of them.
      [match(ct("state"), "lacks", "untracked"), ...hasVxlanHeader, goTo("forwarded-vxlan")],
    ]),
    output: filterChain("output", priorities.raw, [[toTunnel, notrack]]),
    // All NAT has chosen the packet's destination by now. Only a tracked packet can get this host's address by NAT, so the
    // host still forwards between other nodes.
    postrouting: filterChain("postrouting", priorities.srcnat - 1, [
      [toTunnel, match(ct("state"), "lacks", "untracked"), goTo("no-tunnel")],
      [...isFromProgram, toTunnel, goTo("no-tunnel")],
      [...toEtcd, goTo("to-other-etcd")],
    ]),
    "nearly-tunnel": nearlyTunnelChain({ clear, encrypted }),
    ...judgingChains,
    ...etcdChains,
    ...controlChains,
  };
  return {
    kind: "nft-table",
    netns: hostNetns,
    definition: { family: "inet", table: overlayTableName, sets, chains },
  };
}

/** Marks what this host itself sends through the tunnels, so that {@link guardTable} can tell it from forged packets. */
const ownMarkTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: overlayTableName,
    sets: {},
    chains: {
      output: {
        hook: { type: "filter", hook: "output", priority: beforeIp, policy: "accept" },
        rules: rules("bridge", [
          [match(meta("oifgroup"), "==", linkGroup), match(meta("oifkind"), "==", "vxlan"), addMark],
        ]),
      },
    },
  },
};

/** The VTEPs that a host of a cluster knows. */
export interface TunnelEnds {
  /** The cluster's data path port; see {@link tunnelPorts}. */
  readonly port: number;
  /** The address of this host's end (VTEP). */
  readonly own: IpAddress;
  /** The VTEP address of each node, `own` included. A node counts also while it has no network. */
  readonly all: readonly IpAddress[];
  /** Set on a host whose etcd has to be guarded too. */
  readonly etcd?: EtcdPeers | undefined;
  /** The ports that are closed to containers, and the nodes' addresses other than their VTEPs. */
  readonly control?: { readonly ports: readonly number[]; readonly addresses: readonly IpAddress[] };
}

/** Who may open connections to a manager's etcd. */
export interface EtcdPeers {
  /** The TCP port of etcd on all managers. */
  readonly port: number;
  /** The addresses of the other managers. */
  readonly managers: readonly IpAddress[];
}

/**
 * Returns the objects that keep strangers out of all overlay networks of a cluster. The other hosts trust this host's address, so it
 * needs them also while it has no network. Nobody but a machine that forges the address of a host gets in.
 */
export function nodeGuardObjects(ends: TunnelEnds, uplinks: readonly string[]): readonly KernelObject[] {
  const { port, all, etcd, control } = ends;
  const nodes = [...new Set(all)].map((vtep) => element(`nodes${familyOf(vtep)}`, [vtep]));
  const managers = [...new Set(etcd?.managers)].map((one) => element(`managers${familyOf(one)}`, [one]));
  const etcdPort = etcd === undefined ? [] : [element("etcd", [etcd.port])];
  const hosts = new Set([...all, ...(control?.addresses ?? [])]);
  const closed = [
    ...uplinks.map((bridge) => element("uplinks", [bridge])),
    ...[...hosts].map((one) => element(`hosts${familyOf(one)}`, [one])),
    ...(control?.ports ?? []).map((one) => element("control", [one])),
  ];
  return [guardTable(tunnelPorts(port)), ...closed, ...nodes, ...managers, ...etcdPort];
}

/** An overlay network on this host. */
export interface GuardedNetwork {
  readonly bridge: string;
  /** The bridge's own MAC address. */
  readonly mac: MacAddress;
  /** The cluster's data path port. */
  readonly port: number;
}

/** Returns what an overlay network adds to the guard. It wants the table too, so that no tunnel is ever without it. */
export function networkGuardObjects({ bridge, mac, port }: GuardedNetwork): readonly KernelObject[] {
  return [guardTable(tunnelPorts(port)), ownMarkTable, element("overlays", [bridge]), element("macs", [mac])];
}

/** Returns the object that keeps the containers of an internal overlay from connecting to their host. */
export const closedHost = (bridge: string): KernelObject => element("internal", [bridge]);

/**
 * Returns the object that lets another node send into this host's overlay networks. `vtep` is its address. A node that has told of no
 * endpoint gets none: it may have been away since this host joined, and then its guard does not know this host.
 */
export function guardException(vtep: IpAddress): KernelObject {
  return element(`peers${familyOf(vtep)}`, [vtep]);
}
