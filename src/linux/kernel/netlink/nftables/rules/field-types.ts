import type { CtKey, MetaKey, PayloadBase } from "../expressions/index.ts";
import type { FieldType } from "../fields.ts";

/** The protocols a packet must use for a header field to be present. */
export interface FieldNeeds {
  readonly network?: "ipv4" | "ipv6" | "arp";
  readonly transport?: "tcp" | "udp" | "sctp" | "icmp" | "icmpv6";
  readonly link?: "ether";
}

/** A header field's byte offset, length and type. */
export interface HeaderFieldSpec {
  readonly base: PayloadBase;
  readonly offset: number;
  readonly length: number;
  readonly type: FieldType;
  readonly needs: FieldNeeds;
}

function field(
  base: PayloadBase,
  offset: number,
  length: number,
  type: FieldType,
  needs: FieldNeeds,
): HeaderFieldSpec {
  return { base, offset, length, type, needs };
}

const ether = { link: "ether" } as const;
const ip = { network: "ipv4" } as const;
const ip6 = { network: "ipv6" } as const;
const arp = { network: "arp" } as const;
const tcp = { transport: "tcp" } as const;
const udp = { transport: "udp" } as const;
const sctp = { transport: "sctp" } as const;
const icmp = { network: "ipv4", transport: "icmp" } as const;
const icmpv6 = { network: "ipv6", transport: "icmpv6" } as const;
/** For port fields common to TCP, UDP and SCTP. No protocol check is added automatically. */
const anyTransport = {} as const;

/** Header fields, keyed by nft name. */
export const headerFields = {
  "ether daddr": field("link", 0, 6, "ether_addr", ether),
  "ether saddr": field("link", 6, 6, "ether_addr", ether),
  "ether type": field("link", 12, 2, "ether_type", ether),
  "ip length": field("network", 2, 2, { integer: 16 }, ip),
  "ip ttl": field("network", 8, 1, { integer: 8 }, ip),
  "ip protocol": field("network", 9, 1, "inet_proto", ip),
  "ip saddr": field("network", 12, 4, "ipv4_addr", ip),
  "ip daddr": field("network", 16, 4, "ipv4_addr", ip),
  "ip6 length": field("network", 4, 2, { integer: 16 }, ip6),
  "ip6 nexthdr": field("network", 6, 1, "inet_proto", ip6),
  "ip6 hoplimit": field("network", 7, 1, { integer: 8 }, ip6),
  "ip6 saddr": field("network", 8, 16, "ipv6_addr", ip6),
  "ip6 daddr": field("network", 24, 16, "ipv6_addr", ip6),
  "th sport": field("transport", 0, 2, "inet_service", anyTransport),
  "th dport": field("transport", 2, 2, "inet_service", anyTransport),
  "tcp sport": field("transport", 0, 2, "inet_service", tcp),
  "tcp dport": field("transport", 2, 2, "inet_service", tcp),
  "tcp sequence": field("transport", 4, 4, { integer: 32 }, tcp),
  "tcp flags": field("transport", 13, 1, "tcp_flag", tcp),
  "udp sport": field("transport", 0, 2, "inet_service", udp),
  "udp dport": field("transport", 2, 2, "inet_service", udp),
  "sctp sport": field("transport", 0, 2, "inet_service", sctp),
  "sctp dport": field("transport", 2, 2, "inet_service", sctp),
  "arp saddr ether": field("network", 8, 6, "ether_addr", arp),
  "arp saddr ip": field("network", 14, 4, "ipv4_addr", arp),
  "icmp type": field("transport", 0, 1, "icmp_type", icmp),
  "icmpv6 type": field("transport", 0, 1, "icmpv6_type", icmpv6),
} as const satisfies Readonly<Record<string, HeaderFieldSpec>>;

/** A header field name in nft syntax. */
export type HeaderFieldName = keyof typeof headerFields;

const word: FieldType = { integer: 32, order: "host" };
const flag: FieldType = "boolean";
const name: FieldType = "ifname";

/** Type of each `meta` property. */
export const metaTypes: Readonly<Record<MetaKey, FieldType>> = {
  length: word,
  protocol: "ether_type",
  priority: "classid",
  mark: "mark",
  iif: "iface_index",
  oif: "iface_index",
  iifname: name,
  oifname: name,
  iiftype: "iface_type",
  oiftype: "iface_type",
  skuid: "uid",
  skgid: "gid",
  nftrace: flag,
  rtclassid: word,
  secmark: word,
  nfproto: "nf_proto",
  l4proto: "inet_proto",
  ibrname: name,
  obrname: name,
  pkttype: "pkt_type",
  cpu: word,
  iifgroup: "devgroup",
  oifgroup: "devgroup",
  cgroup: word,
  random: { integer: 32 },
  secpath: flag,
  iifkind: name,
  oifkind: name,
  ibrpvid: { integer: 16, order: "host" },
  ibrvproto: "ether_type",
  time: { raw: 8 },
  day: { integer: 8 },
  hour: word,
  sdif: "iface_index",
  sdifname: name,
};

/** Type of each `ct` property. */
export const ctTypes: Readonly<Record<CtKey, FieldType>> = {
  state: "ct_state",
  direction: "ct_dir",
  status: "ct_status",
  mark: "mark",
  secmark: word,
  expiration: word,
  helper: { raw: 16 },
  l3proto: "nf_proto",
  saddr: { raw: 16 },
  daddr: { raw: 16 },
  protocol: "inet_proto",
  "proto-src": "inet_service",
  "proto-dst": "inet_service",
  label: { raw: 16 },
  packets: { raw: 8 },
  bytes: { raw: 8 },
  avgpkt: { raw: 8 },
  zone: { integer: 16, order: "host" },
  event: word,
  "ip saddr": "ipv4_addr",
  "ip daddr": "ipv4_addr",
  "ip6 saddr": "ipv6_addr",
  "ip6 daddr": "ipv6_addr",
  id: { integer: 32 },
};
