// Policies know containers by their addresses. This table lets a container use only its own.

import {
  type Family,
  familyOf,
  type IpAddress,
  lastAddress,
  type MacAddress,
  type Prefix,
  type PrefixRange,
} from "../core/index.ts";
import {
  allowedMark,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  policyTableName,
} from "../kernel/index.ts";
import { nftables } from "../kernel/netlink/index.ts";
import { keyPartOf } from "./ranges.ts";

const { accept, concat, drop, goTo, masked, match, meta, payload, rules, set } = nftables;

const sets = {
  /** The bridge ports of the containers on networks with policies. */
  ports: { key: ["ifname"] },
  /** Those whose containers are open for ingress. Only they get broadcasts and multicasts, which have no single server. */
  open: { key: ["ifname"] },
  /** The broadcast addresses of the networks' subnets. */
  broadcasts: { key: ["ipv4_addr"] },
  /** Each port with its container's MAC address, and with each of its IP addresses. */
  macs: { key: ["ifname", "ether_addr"] },
  own4: { key: ["ifname", "ether_addr", "ipv4_addr"] },
  own6: { key: ["ifname", "ether_addr", "ipv6_addr"] },
  /** The further addresses that the operator has allowed. */
  further4: { key: ["ifname", "ipv4_addr"], interval: true },
  further6: { key: ["ifname", "ipv6_addr"], interval: true },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

const [iifname, oifname] = [meta("iifname"), meta("oifname")];
const [sender, receiver] = [payload("ether saddr"), payload("ether daddr")];

/** The types of ICMPv6 of RFC 4861 §4, and the reports of RFC 2710 §3 and RFC 3810 §5.2. */
const icmpv6 = {
  routerSolicitation: 133,
  solicitation: 135,
  advertisement: 136,
  redirect: 137,
  reports: [131, 132, 143],
} as const;
/** The bytes of a solicitation or an advertisement with one option (RFC 4861 §4.3, §4.4). */
const longestDiscovery = 32;
const hasType = (type: nftables.Operand) => match(payload("icmpv6 type"), "==", type);
/** An extension header could hide the fields that the rules read. */
const isPlain = [
  match(payload("ip6 nexthdr"), "==", "icmpv6"),
  match(payload("ip6 hoplimit"), "==", 255),
] as const;
const isReport = [match(payload("ip6 daddr"), "==", "ff02::/16"), hasType(icmpv6.reports)] as const;

/** Matches the packets without which IPv6 finds no neighbour. */
export const neighbourDiscovery = [
  [...isPlain, hasType([icmpv6.solicitation, icmpv6.advertisement])],
  isReport,
] as const;

/** Returns the rules that accept a frame of a port if it has one of its container's addresses. */
function ifOwn(
  family: Family,
  port: nftables.Term,
  mac: nftables.Term,
  address: nftables.Term,
  ...before: readonly nftables.Clause[]
) {
  return {
    given: [...before, match(concat(port, mac, address), "in", set(`own${family}`)), accept],
    further: [...before, match(concat(port, address), "in", set(`further${family}`)), accept],
  };
}

const from4 = ifOwn(4, iifname, sender, payload("ip saddr"));
const from6 = ifOwn(6, iifname, sender, payload("ip6 saddr"));
const to4 = ifOwn(4, oifname, receiver, payload("ip daddr"));
const to6 = ifOwn(6, oifname, receiver, payload("ip6 daddr"));
const hasOwnMac = match(concat(iifname, payload("arp saddr ether")), "in", set("macs"));
const byArp = ifOwn(4, iifname, sender, payload("arp saddr ip"), hasOwnMac);
const advertised = ifOwn(6, iifname, sender, payload("icmpv6 taddr"), hasType(icmpv6.advertisement));

const chains: Readonly<Record<string, readonly (readonly nftables.Clause[])[]>> = {
  source: [
    // br_netfilter lets a frame with a VLAN tag pass, and the receiver ignores the tag of VLAN 0.
    [match(payload("ether type"), "==", ["vlan", "8021ad"]), drop],
    from4.given,
    [match(concat(iifname, sender), "!=", set("macs")), drop],
    from4.further,
    byArp.given,
    byArp.further,
    [hasOwnMac, match(payload("arp saddr ip"), "==", "0.0.0.0"), accept],
    [hasType({ from: icmpv6.routerSolicitation, to: icmpv6.redirect }), goTo("discovery")],
    from6.given,
    from6.further,
    [...isReport, match(payload("ip6 saddr"), "==", ["::", "fe80::/10"]), accept],
    [drop],
  ],
  // These packets belong to no connection, so no policy judges them. They get no room for other data.
  discovery: [
    [match(payload("ip6 nexthdr"), "!=", "icmpv6"), drop],
    [match(payload("ip6 length"), ">", longestDiscovery), drop],
    [match(payload("ip6 saddr"), "==", ["::", "fe80::/10"]), goTo("discovered")],
    ...[from6.given, from6.further].map((rule) => rule.with(-1, goTo("discovered"))),
    [drop],
  ],
  // A container is no router, and tells its neighbours only of its own addresses.
  discovered: [[hasType(icmpv6.solicitation), accept], advertised.given, advertised.further, [drop]],
  // A frame to another address would be judged as if it were for somebody else.
  target: [
    to4.given,
    to6.given,
    to4.further,
    to6.further,
    [match(payload("ether type"), "==", "arp"), accept],
    [...neighbourDiscovery[0], accept],
    [...isReport, drop], // only the bridge needs it
    [match(oifname, "!=", set("open")), drop],
    [match(payload("ip daddr"), "==", ["224.0.0.0/4", "255.255.255.255"]), accept],
    [match(payload("ip daddr"), "in", set("broadcasts")), accept],
    [match(payload("ip6 daddr"), "==", "ff00::/8"), accept],
    [drop],
  ],
};

function filterChain(
  hook: nftables.ChainHook["hook"],
  priority: number,
  clauses: (typeof chains)[string],
): nftables.ChainDefinition {
  return { hook: { type: "filter", hook, priority, policy: "accept" }, rules: rules("bridge", clauses) };
}

const isUnjudged = [
  match(masked(meta("mark"), allowedMark), "==", 0),
  match(payload("ether type"), "!=", "arp"),
] as const;

/** It is constant. br_netfilter passes frames to the rules for IP at the priorities -1 and 0, and after the hook `postrouting`. */
const guardTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: policyTableName,
    sets,
    chains: {
      prerouting: filterChain("prerouting", -210, [[match(iifname, "in", set("ports")), goTo("source")]]),
      // Without the module br_netfilter, no policy sees a frame. Then no frame passes.
      forward: filterChain("forward", 10, [
        [...isUnjudged, match(iifname, "in", set("ports")), drop],
        [...isUnjudged, match(oifname, "in", set("ports")), drop],
      ]),
      postrouting: filterChain("postrouting", 0, [[match(oifname, "in", set("ports")), goTo("target")]]),
      ...Object.fromEntries(
        Object.entries(chains).map(([name, clauses]) => [name, { rules: rules("bridge", clauses) }]),
      ),
    },
  },
};

const element = elementOf(policyTableName, sets, "bridge");

/** Returns what a network with these subnets needs for its {@link guardPort}s. */
export function guardNetwork(subnets: readonly Prefix[]): readonly KernelObject[] {
  const broadcasts = subnets.filter((subnet) => familyOf(subnet) === 4).map(lastAddress);
  return [guardTable, ...broadcasts.map((address) => element("broadcasts", [address]))];
}

/** A container's port on a bridge, with the addresses that the container has got there. */
export interface GuardedPort {
  readonly link: string;
  readonly mac: MacAddress;
  readonly addresses: readonly IpAddress[];
}

/** Returns the elements that keep a port to its addresses. `further` must not overlap. */
export function guardPort(
  { link, mac, addresses }: GuardedPort,
  further: readonly PrefixRange[],
): readonly KernelObject[] {
  return [
    element("ports", [link]),
    element("macs", [link, mac]),
    ...addresses.map((address) => element(`own${familyOf(address)}`, [link, mac, address])),
    ...further.map((range) => element(`further${range.family}`, [link, keyPartOf(range)])),
  ];
}

/** Returns the element that lets broadcasts and multicasts reach a port. */
export function openPort({ link }: GuardedPort): KernelObject {
  return element("open", [link]);
}
