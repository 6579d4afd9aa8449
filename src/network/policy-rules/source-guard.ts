// Anti-spoofing. Policies identify containers by address, so this nftables table restricts each container to
// its own addresses.

import {
  type Family,
  familyOf,
  type IpAddress,
  lastAddress,
  type MacAddress,
  type Prefix,
  type PrefixRange,
} from "../../core/index.ts";
import {
  allowedMark,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  policyTableName,
} from "../../linux/kernel/index.ts";
import { nftables } from "../../linux/kernel/netlink/index.ts";
import { keyPartOf } from "./ranges.ts";

const { accept, concat, drop, goTo, masked, match, meta, payload, payloadBits, rules, set } = nftables;

/**
 * The target address of a neighbor advertisement (RFC 4861 §4.4). nft 1.0.6 has no name for this field, so it
 * can only reload a saved rule set if the field and its sets are plain integers.
 */
const target = { payload: "network", offsetBits: 384, lengthBits: 128 } as const;
const targetSet = {
  key: ["ifname", { integer: 128 }],
  typeof: { key: [{ meta: "iifname" }, target] },
} as const;

const sets = {
  /** Bridge ports of containers on networks with policies. */
  ports: { key: ["ifname"] },
  /**
   * Bridge ports of containers with no ingress policy. Only these receive broadcast and multicast traffic,
   * which has no single destination to evaluate.
   */
  open: { key: ["ifname"] },
  /** The broadcast addresses of the networks' subnets. */
  broadcasts: { key: ["ipv4_addr"] },
  /** Binds each port to its container's MAC and IP addresses. */
  macs: { key: ["ifname", "ether_addr"] },
  own4: { key: ["ifname", "ether_addr", "ipv4_addr"] },
  own6: { key: ["ifname", "ether_addr", "ipv6_addr"] },
  /** Extra addresses allowed by the operator. */
  further4: { key: ["ifname", "ipv4_addr"], interval: true },
  further6: { key: ["ifname", "ipv6_addr"], interval: true },
  /** The IPv6 addresses from `own6` and `further6`, which a container may advertise. */
  ownTargets: targetSet,
  furtherTargets: { ...targetSet, interval: true },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const [iifname, oifname] = [meta("iifname"), meta("oifname")];
const [sender, receiver] = [payload("ether saddr"), payload("ether daddr")];

/** ICMPv6 types for neighbor discovery (RFC 4861 §4) and MLD reports (RFC 2710 §3, RFC 3810 §5.2). */
const icmpv6 = {
  routerSolicitation: 133,
  solicitation: 135,
  advertisement: 136,
  redirect: 137,
  reports: [131, 132, 143],
} as const;
/** Size of a neighbor solicitation or advertisement with one option (RFC 4861 §4.3, §4.4). */
const maxDiscoveryBytes = 32;
const hasType = (type: nftables.Operand) => match(payload("icmpv6 type"), "==", type);
/** Rules out extension headers, which could hide the fields that the rules inspect. */
const isPlain = [
  match(payload("ip6 nexthdr"), "==", "icmpv6"),
  match(payload("ip6 hoplimit"), "==", 255),
] as const;
const isReport = [match(payload("ip6 daddr"), "==", "ff02::/16"), hasType(icmpv6.reports)] as const;

/** Matches the packets required for IPv6 neighbor discovery. */
export const neighborDiscovery = [
  [...isPlain, hasType([icmpv6.solicitation, icmpv6.advertisement])],
  isReport,
] as const;

/** Returns rules that accept a frame if `address` belongs to the container on `port`. */
function ifOwn(
  family: Family,
  port: nftables.Term,
  mac: nftables.Term,
  address: nftables.Term,
  ...before: readonly nftables.Clause[]
) {
  return {
    assigned: [...before, match(concat(port, mac, address), "in", set(`own${family}`)), accept],
    extra: [...before, match(concat(port, address), "in", set(`further${family}`)), accept],
  };
}

const from4 = ifOwn(4, iifname, sender, payload("ip saddr"));
const from6 = ifOwn(6, iifname, sender, payload("ip6 saddr"));
const to4 = ifOwn(4, oifname, receiver, payload("ip daddr"));
const to6 = ifOwn(6, oifname, receiver, payload("ip6 daddr"));
const hasOwnMac = match(concat(iifname, payload("arp saddr ether")), "in", set("macs"));
const byArp = ifOwn(4, iifname, sender, payload("arp saddr ip"), hasOwnMac);
const advertised = ["ownTargets", "furtherTargets"].map((name) => [
  hasType(icmpv6.advertisement),
  match(concat(iifname, payloadBits(target.payload, target.offsetBits, target.lengthBits)), "in", set(name)),
  accept,
]);

const chains: Readonly<Record<string, readonly (readonly nftables.Clause[])[]>> = {
  source: [
    // Drop tagged frames: they bypass br_netfilter, and the receiver treats VLAN 0 as untagged.
    [match(payload("ether type"), "==", ["vlan", "8021ad"]), drop],
    from4.assigned,
    [match(concat(iifname, sender), "!=", set("macs")), drop],
    from4.extra,
    byArp.assigned,
    byArp.extra,
    [hasOwnMac, match(payload("arp saddr ip"), "==", "0.0.0.0"), accept],
    [hasType({ from: icmpv6.routerSolicitation, to: icmpv6.redirect }), goTo("discovery")],
    from6.assigned,
    from6.extra,
    [...isReport, match(payload("ip6 saddr"), "==", ["::", "fe80::/10"]), accept],
    [drop],
  ],
  // Neighbor discovery is untracked and bypasses policies, so limit the packet size to prevent data
  // smuggling.
  discovery: [
    [match(payload("ip6 nexthdr"), "!=", "icmpv6"), drop],
    [match(payload("ip6 length"), ">", maxDiscoveryBytes), drop],
    [match(payload("ip6 saddr"), "==", ["::", "fe80::/10"]), goTo("discovered")],
    ...[from6.assigned, from6.extra].map((rule) => rule.with(-1, goTo("discovered"))),
    [drop],
  ],
  // Containers may not send router messages and may advertise only their own addresses.
  discovered: [[hasType(icmpv6.solicitation), accept], ...advertised, [drop]],
  // Check the destination too, since a frame with another IP would be evaluated against the wrong container's
  // policies.
  target: [
    to4.assigned,
    to6.assigned,
    to4.extra,
    to6.extra,
    [match(payload("ether type"), "==", "arp"), accept],
    [...neighborDiscovery[0], accept],
    [...isReport, drop], // only the bridge needs it
    [match(oifname, "!=", set("open")), drop],
    [match(payload("ip daddr"), "==", ["224.0.0.0/4", "255.255.255.255"]), accept],
    [match(payload("ip daddr"), "in", set("broadcasts")), accept],
    [match(payload("ip6 daddr"), "==", "ff00::/8"), accept],
    [drop],
  ],
};

/**
 * The static anti-spoofing table. Its priorities are chosen relative to br_netfilter, which runs the IP rules
 * at three points: at priority -1, at priority 0, and after the `postrouting` hook.
 */
const guardTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: policyTableName,
    sets,
    chains: {
      prerouting: nftables.filterChain("bridge", "prerouting", -210, [
        [match(iifname, "in", set("ports")), goTo("source")],
      ]),
      // Fail closed: drop bridged frames if br_netfilter isn't loaded, since they would bypass policies.
      forward: nftables.filterChain("bridge", "forward", 10, [
        [match(masked(meta("mark"), allowedMark), "!=", 0), accept],
        [match(payload("ether type"), "==", "arp"), accept],
        [match(iifname, "in", set("ports")), drop],
        [match(oifname, "in", set("ports")), drop],
      ]),
      postrouting: nftables.filterChain("bridge", "postrouting", 0, [
        [match(oifname, "in", set("ports")), goTo("target")],
      ]),
      ...Object.fromEntries(
        Object.entries(chains).map(([name, clauses]) => [name, { rules: rules("bridge", clauses) }]),
      ),
    },
  },
};

const element = elementOf(policyTableName, sets, "bridge");

/** Returns the per-network objects that {@link guardPort} depends on. */
export function guardNetwork(subnets: readonly Prefix[]): readonly KernelObject[] {
  const broadcasts = subnets.filter((subnet) => familyOf(subnet) === 4).map(lastAddress);
  return [guardTable, ...broadcasts.map((address) => element("broadcasts", [address]))];
}

/** A container's bridge port and the addresses assigned to it. */
export interface GuardedPort {
  readonly link: string;
  readonly mac: MacAddress;
  readonly addresses: readonly IpAddress[];
}

/**
 * Returns the set elements that restrict a container to its own addresses and the `extra` ranges, which must
 * not overlap each other.
 */
export function guardPort(
  { link, mac, addresses }: GuardedPort,
  extra: readonly PrefixRange[],
): readonly KernelObject[] {
  return [
    element("ports", [link]),
    element("macs", [link, mac]),
    ...addresses.map((address) => element(`own${familyOf(address)}`, [link, mac, address])),
    ...extra.map((range) => element(`further${range.family}`, [link, keyPartOf(range)])),
    ...addresses.flatMap((address) =>
      familyOf(address) === 6 ? element("ownTargets", [link, address]) : [],
    ),
    ...extra.flatMap((range) =>
      range.family === 6 ? element("furtherTargets", [link, keyPartOf(range)]) : [],
    ),
  ];
}

/** Returns the set element that lets broadcast and multicast traffic reach a port. */
export function openPort({ link }: GuardedPort): KernelObject {
  return element("open", [link]);
}
