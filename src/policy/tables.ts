// The host's table that judges connections. docs/internals/policy.md follows a packet through it.

import { type Family, familyOf, type IpAddress } from "../core/index.ts";
import {
  allowedMark,
  bridgedMark,
  elementOf,
  hostNetns,
  type NftElementObject,
  type NftTableObject,
  policyTableName,
} from "../kernel/index.ts";
import { nftables } from "../kernel/netlink/index.ts";
import { neighbourDiscovery } from "./source-guard.ts";
import { zoneRules } from "./zones.ts";

const {
  accept,
  concat,
  ct,
  drop,
  goBack,
  goTo,
  insert,
  jump,
  map,
  match,
  meta,
  payload,
  priorities,
  rules,
  set,
  setMeta,
  withBits,
} = nftables;

/** How long an address stays open after its name was looked up, or after its last packet, in seconds. */
const learntSeconds = 3600;
/** How long the kernel remembers a refused connection, in seconds. */
export const refusalSeconds = 600;
/** Each source gets so many new refusals remembered. A flood then leaves room for those of the others. */
const refusalLimit = { kind: "limit", of: "packets", rate: 30n, perSeconds: 60n, burst: 200 } as const;

const remembering = { dynamic: true, size: 262_144, timeoutMs: refusalSeconds * 1000 } as const;

/** A `classid` is the number of a closure, or of a group of peers; see grants.ts. */
function setsOf<Address extends "ipv4_addr" | "ipv6_addr">(address: Address) {
  return {
    /** The closure of each container that is closed in this direction, on all hosts. */
    egress: { key: [address], data: ["classid"] },
    ingress: { key: [address], data: ["classid"] },
    /** The members of each group: containers and single addresses, ranges, and the addresses of names with the client that has asked. */
    peers: { key: ["classid", address] },
    blocks: { key: ["classid", address], interval: true },
    learnt: { key: ["classid", address, address], ...remembering, timeoutMs: learntSeconds * 1000 },
    /** The addresses on Docker's gateway bridge for which a group's ranges do not count. */
    excepted: { key: ["classid", address] },
    /** The group that may use a published port of a closed container, on one address of the host or on any. */
    proxied: { key: [address, "inet_proto", "inet_service"], data: ["classid"] },
    any: { key: ["inet_proto", "inet_service"], data: ["classid"] },
    /** Each address of this host's containers, twice. A rule cannot compare two fields in another way. */
    same: { key: [address, address] },
    /** The addresses of the other nodes on overlays, and the ports of this host's tasks to which the routing mesh leads. */
    nodes: { key: [address] },
    meshed: { key: [address, "inet_proto", "inet_service"] },
    /** The bridges on which some container has further addresses, each with its own subnet; see zones.ts. */
    routers: { key: ["ifname", address], interval: true },
    /** The subnets of the networks with policies. */
    subnets: { key: [address], interval: true },
    /** Client, server, protocol and port of what was refused lately, with a counter. */
    refused: { key: [address, address, "inet_proto", "inet_service"], ...remembering },
    /** What each source has used of {@link refusalLimit}, and how many of its packets were over it. */
    quota: { key: [address], ...remembering },
    lost: { key: [address], ...remembering },
    /** The same for all outsiders of each server together. */
    outerQuota: { key: [address], ...remembering },
    outerLost: { key: [address], ...remembering },
  } as const satisfies Readonly<Record<string, nftables.SetType>>;
}

/** Returns the members of an object with a family's number after each name. */
function numbered<Members extends object, F extends Family>(family: F, members: Members) {
  const entries = Object.entries(members).map(([name, member]) => [`${name}${family}`, member]);
  return Object.fromEntries(entries) as {
    readonly [Name in keyof Members & string as `${Name}${F}`]: Members[Name];
  }; // as computed above
}

const sets = {
  /** The bridges of the networks with policies. */
  bridges: { key: ["ifname"] },
  /** The group of each port of a closure. */
  ports: { key: ["classid", "inet_proto", "inet_service"], data: ["classid"] },
  ranges: { key: ["classid", "inet_proto", "inet_service"], data: ["classid"], interval: true },
  /** See zones.ts. */
  overlays: { key: ["ifname"] },
  macs: { key: ["ether_addr"] },
  ...numbered(4, setsOf("ipv4_addr")),
  ...numbered(6, setsOf("ipv6_addr")),
} as const satisfies Readonly<Record<string, nftables.SetType>>;

/** The rules keep the number of a closure, and then of a group, in the packet's priority. nft cannot list rules that join two lookups. */
const number = meta("priority");
const lookUp = (key: nftables.Term, name: string) => setMeta("priority", map(key, name, ["classid"]));
const port = [ct("protocol"), ct("proto-src", "reply")] as const;

/** The ends of a packet's connection after NAT, in both directions. So a change of the policies holds for open connections too. */
function endsIn(family: Family) {
  const header = family === 4 ? "ip" : "ip6";
  return {
    client: ct(`${header} saddr`, "original"),
    server: ct(`${header} saddr`, "reply"),
    source: payload(`${header} saddr`),
    destination: payload(`${header} daddr`),
    isOfFamily: match(meta("nfproto"), "==", `ipv${family}`),
  };
}

type Chains = Readonly<Record<string, readonly (readonly nftables.Clause[])[]>>;

/** The rules that return if an address is a member of the packet's group. */
function memberRules(family: Family, address: nftables.Term): readonly nftables.Clause[][] {
  const key = concat(number, address);
  return [
    [match(key, "in", set(`peers${family}`)), goBack],
    [match(key, "in", set(`blocks${family}`)), match(key, "!=", set(`excepted${family}`)), goBack],
  ];
}

/** The chains that judge one direction. They return if a rule allows the connection. */
function directionChains(family: Family, direction: "egress" | "ingress"): Chains {
  const { client, server } = endsIn(family);
  const [own, peer] = direction === "egress" ? [client, server] : [server, client];
  const name = `${direction}${family}`;
  const learnt = concat(number, server, client);
  const isMember = [
    ...memberRules(family, peer),
    ...(direction === "egress"
      ? [[match(learnt, "in", set(`learnt${family}`)), insert("update", `learnt${family}`, learnt), goBack]]
      : []),
  ];
  // Another node has judged the real client, and sends under its own address for its proxy, its programs and its containers.
  const isByMesh = [
    match(client, "in", set(`nodes${family}`)),
    match(concat(server, ...port), "in", set(`meshed${family}`)),
    goBack,
  ];
  return {
    [name]: [
      [lookUp(concat(number, ...port), "ports"), goTo(`${name}-port`)],
      [lookUp(concat(number, ...port), "ranges"), goTo(`${name}-port`)],
      [goTo(`${name}-peer`)],
    ],
    [`${name}-port`]: [...isMember, [lookUp(own, name), goTo(`${name}-peer`)], [drop]],
    [`${name}-peer`]: [
      ...isMember,
      ...(direction === "ingress" ? [isByMesh] : []),
      [goTo(`refuse${family}`)],
    ],
  };
}

/** SYN among TCP's flags (RFC 9293 §3.1), and the ports below those that Linux gives to clients (ip(7)). */
const synFlag = 0x02;
const serverPorts = { from: 0, to: 32_767 } as const;

/** The chains for the packets of one family. */
function familyChains(family: Family): Chains {
  const { client, server, source, destination } = endsIn(family);
  const of = (name: string) => `${name}${family}`;
  const remember = insert("add", of("refused"), concat(client, server, ...port), { kind: "counter" });
  const rememberFor = (payer: nftables.Term, quota: string, lost: string) => [
    [insert("update", of(quota), payer, refusalLimit), remember, drop],
    [insert("update", of(lost), payer, { kind: "counter" })],
    [drop],
  ];
  return {
    [of("judge")]: [
      [match(ct("state"), "lacks", ["new", "established"]), jump(of("unusual"))],
      // A client can make conntrack forget a cut connection, by a reset. Its server must not begin it again as a client.
      [
        match(ct("state"), "has", "new"),
        match(payload("tcp flags"), "lacks", synFlag),
        match(payload("th sport"), "==", serverPorts),
        lookUp(source, of("ingress")),
        drop,
      ],
      [lookUp(client, of("egress")), jump(of("egress"))],
      [lookUp(server, of("ingress")), jump(of("ingress"))],
      [goTo("allow")],
    ],
    [of("unusual")]: [
      [match(ct("state"), "has", "related"), goTo(of("related"))],
      // A router has lowered the hop limit by now, so these packets stay on their bridge.
      ...(family === 6 ? neighbourDiscovery.map((kind) => [...kind, goTo("allow")]) : []),
      [lookUp(source, of("egress")), drop],
      [lookUp(destination, of("ingress")), drop],
    ],
    // An ICMP error can carry data. So a container may send errors only about its own connections.
    [of("related")]: [
      [match(concat(source, source), "!=", set(of("same"))), goBack],
      [match(concat(source, client), "in", set(of("same"))), goBack],
      [match(concat(source, server), "in", set(of("same"))), goBack],
      [drop],
    ],
    ...directionChains(family, "egress"),
    ...directionChains(family, "ingress"),
    [of("proxy")]: [...memberRules(family, source), [goTo(of("refuse"))]],
    [of("refuse")]: [
      [match(concat(client, server, ...port), "in", set(of("refused"))), remember, drop],
      [match(client, "!=", set(of("subnets"))), goTo(of("refuse-outsider"))],
      ...rememberFor(client, "quota", "lost"),
    ],
    // An outsider can forge any number of addresses, so the outsiders of a server share one limit.
    [of("refuse-outsider")]: rememberFor(server, "outerQuota", "outerLost"),
  };
}

const fromBridges = match(meta("iifname"), "in", set("bridges"));
const families = [4, 6] as const;

/**
 * A proxy connects to the container from the host, which always passes. So its client is judged on the way to the proxy. These rules
 * read the packet and not its connection, because a socket also takes some packets that conntrack calls invalid.
 */
function proxiedRules(family: Family): readonly nftables.Clause[][] {
  const { isOfFamily, destination } = endsIn(family);
  const called = [meta("l4proto"), payload("th dport")] as const;
  return [
    [isOfFamily, lookUp(concat(destination, ...called), `proxied${family}`), jump(`proxy${family}`)],
    [isOfFamily, lookUp(concat(...called), `any${family}`), jump(`proxy${family}`)],
  ];
}

const chains: Chains = {
  judge: families.map((family) => [endsIn(family).isOfFamily, goTo(`judge${family}`)]),
  allow: [[setMeta("priority", 0), setMeta("mark", withBits(meta("mark"), allowedMark)), accept]],
  ...familyChains(4),
  ...familyChains(6),
};

function filterChain(
  hook: nftables.ChainHook["hook"],
  priority: number,
  clauses: Chains[string],
): nftables.ChainDefinition {
  return { hook: { type: "filter", hook, priority, policy: "accept" }, rules: rules("inet", clauses) };
}

/** It is constant. Its chains run before those of weft's other tables, and only drop. */
export const policyTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: policyTableName,
    sets,
    chains: {
      zone: filterChain("prerouting", priorities.raw - 2, zoneRules),
      forward: filterChain("forward", priorities.filter - 4, [
        [
          match(meta("oifname"), "in", set("overlays")),
          match(ct("zone"), "!=", 0),
          setMeta("mark", withBits(meta("mark"), bridgedMark)),
        ],
        [fromBridges, goTo("judge")],
        [match(meta("oifname"), "in", set("bridges")), goTo("judge")],
      ]),
      input: filterChain("input", priorities.filter - 4, [
        [match(meta("iifname"), "==", "lo"), accept],
        ...families.map((family) => [
          fromBridges,
          endsIn(family).isOfFamily,
          match(ct("state"), "has", "related"),
          jump(`related${family}`),
        ]),
        ...families.flatMap(proxiedRules),
        // The host's own programs reach each container of the host.
        [match(ct("direction"), "==", "reply"), accept],
        [fromBridges, goTo("judge")],
      ]),
      ...Object.fromEntries(
        Object.entries(chains).map(([name, clauses]) => [name, { rules: rules("inet", clauses) }]),
      ),
    },
  },
};

/** Returns an element of one of the sets of {@link policyTable}. */
export const element = elementOf(policyTableName, sets);

/** Returns the element that makes an address a member of a group, for the one client that has looked up its name. */
export function learntAddress(group: number, server: IpAddress, client: IpAddress): NftElementObject {
  return element(`learnt${familyOf(server)}`, [group, server, client]);
}

/** The sets in which the kernel remembers refusals, as elements without a key. */
export const refusalSets = {
  refused: families.map((family) => element(`refused${family}`, [])),
  lost: families.map((family) => element(`lost${family}`, [])),
  outerLost: families.map((family) => element(`outerLost${family}`, [])),
} as const;
