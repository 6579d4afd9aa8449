import { compact, type Family, familyOf, type IpAddress } from "../../../../core/index.ts";
import { attribute, attributes, nested } from "../attributes.ts";
import { type NetlinkMessage, splitNfgenmsg } from "../message.ts";
import { type Codec, ipAddress, u8, u16be, u32, u32be, u64be } from "../wire.ts";

/** Subsystem ID from include/uapi/linux/netfilter/nfnetlink.h. */
const NFNL_SUBSYS_CTNETLINK = 1;

/** enum cntl_msg_types from include/uapi/linux/netfilter/nfnetlink_conntrack.h. */
export const IPCTNL_MSG_CT_NEW = 0;
export const IPCTNL_MSG_CT_GET = 1;
export const IPCTNL_MSG_CT_DELETE = 2;
export const IPCTNL_MSG_CT_GET_STATS = 5;

/** Converts an IPCTNL_MSG_CT_* value to an nlmsghdr type. */
export function messageType(message: number): number {
  return (NFNL_SUBSYS_CTNETLINK << 8) | message;
}

/** The addresses and ports for one direction of a flow. */
export interface FlowTuple {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  /** IP protocol number (IPPROTO_*). */
  readonly protocol: number;
  /** Only for protocols with ports. */
  readonly sourcePort?: number | undefined;
  readonly destinationPort?: number | undefined;
  /** Only for ICMP and ICMPv6. */
  readonly icmp?: IcmpQuery | undefined;
  /** CTA_TUPLE_ZONE: the conntrack zone, if it applies only to this direction. */
  readonly zone?: number | undefined;
}

/** Identifies an ICMP exchange, in the same way that ports identify a connection. */
export interface IcmpQuery {
  readonly id: number;
  readonly type: number;
  readonly code: number;
}

/** A conntrack entry. The reply tuple reflects any NAT applied to the addresses and ports. */
export interface Flow {
  /** CTA_ID: a hash of the original tuple and the entry's kernel memory address. IDs can be reused. */
  readonly id: number;
  readonly original: FlowTuple;
  readonly reply: FlowTuple;
  /** IPS_* bits from include/uapi/linux/netfilter/nf_conntrack_common.h. */
  readonly status: number;
  readonly mark?: number | undefined;
  /** Time until the entry expires. Absent for offloaded flows. */
  readonly timeoutSeconds?: number | undefined;
  /** CTA_ZONE: the conntrack zone, if it applies to both directions. */
  readonly zone?: number | undefined;
  /** TCP only: enum tcp_conntrack from include/uapi/linux/netfilter/nf_conntrack_tcp.h. */
  readonly tcpState?: number | undefined;
  /** Total for both directions. Only present if nf_conntrack_acct was enabled when the flow started. */
  readonly bytes?: number | undefined;
}

/** The {@link Flow.tcpState} of an established connection. */
export const TCP_CONNTRACK_ESTABLISHED = 3;
/** The states of a half-closed connection, before and after conntrack sees the FIN acknowledged. */
export const TCP_CONNTRACK_FIN_WAIT = 4;
export const TCP_CONNTRACK_CLOSE_WAIT = 5;
/** The state of a connection that one end has reset. */
export const TCP_CONNTRACK_CLOSE = 8;
/** Bits of {@link Flow.status}: a reply has been seen, and the flow is a full connection or a UDP stream. */
export const IPS_SEEN_REPLY = 0x2;
export const IPS_ASSURED = 0x4;
/** How long weft has conntrack remember a half-closed connection that is idle. */
export const halfClosedSeconds = 3600;

/** CTA_IP_*. All attributes in this file are from include/uapi/linux/netfilter/nfnetlink_conntrack.h. */
const addresses = attributes({
  source4: attribute(1, ipAddress),
  destination4: attribute(2, ipAddress),
  source6: attribute(3, ipAddress),
  destination6: attribute(4, ipAddress),
});

/** Transport-layer fields of a conntrack tuple (CTA_PROTO_*). */
const transport = attributes({
  protocol: attribute(1, u8),
  sourcePort: attribute(2, u16be),
  destinationPort: attribute(3, u16be),
  icmpCode: attribute(6, u8),
  icmpType: attribute(5, u8),
  icmpId: attribute(4, u16be),
  icmp6Code: attribute(9, u8),
  icmp6Type: attribute(8, u8),
  icmp6Id: attribute(7, u16be),
});

/** Attributes of a conntrack tuple (CTA_TUPLE_*). */
const tuple = attributes({
  addresses: nested(1, addresses),
  transport: nested(2, transport),
  zone: attribute(3, u16be),
});

/** CTA_FILTER_*: the tuple fields to filter on. Unlike other conntrack attributes, in host byte order. */
const filter = attributes({ original: attribute(1, u32), reply: attribute(2, u32) });

/** CTA_PROTOINFO_TCP_*. The flags are a struct nf_ct_tcp_flags: a value byte and a mask byte. */
const tcp = attributes({
  state: attribute(1, u8),
  originalFlags: attribute(4, u16be),
  replyFlags: attribute(5, u16be),
});

/** Traffic counters for one direction of a flow (CTA_COUNTERS_*). */
const counters = attributes({ bytes: attribute(2, u64be) });

/** Top-level attributes of a conntrack entry (CTA_*). */
export const flowAttributes = attributes({
  original: nested(1, tuple),
  reply: nested(2, tuple),
  status: attribute(3, u32be),
  protocolInfo: nested(4, attributes({ tcp: nested(1, tcp) })),
  timeout: attribute(7, u32be),
  mark: attribute(8, u32be),
  sent: nested(9, counters),
  received: nested(10, counters),
  id: attribute(12, u32be),
  zone: attribute(18, u16be),
  markMask: attribute(21, u32be),
  filter: nested(25, filter),
});

type TupleWire = typeof tuple extends Codec<infer T> ? T : never;

export type PartialTuple = { readonly [P in keyof FlowTuple]?: FlowTuple[P] | undefined };

/** Converts a full or partial tuple to netlink attributes. */
export function tupleToWire({ icmp, zone, ...rest }: PartialTuple): TupleWire {
  const { source, destination, protocol, sourcePort, destinationPort } = rest;
  const one = source ?? destination;
  const query =
    icmp === undefined
      ? {}
      : protocol === 1
        ? { icmpId: icmp.id, icmpType: icmp.type, icmpCode: icmp.code }
        : { icmp6Id: icmp.id, icmp6Type: icmp.type, icmp6Code: icmp.code };
  return {
    addresses: one === undefined ? undefined : addressesToWire(familyOf(one), source, destination),
    transport: protocol === undefined ? undefined : { protocol, sourcePort, destinationPort, ...query },
    zone,
  };
}

function addressesToWire(family: Family, source?: IpAddress, destination?: IpAddress) {
  return family === 4
    ? { source4: source, destination4: destination }
    : { source6: source, destination6: destination };
}

function tupleFromWire(wire: TupleWire | undefined): FlowTuple | undefined {
  const { protocol, sourcePort, destinationPort, ...rest } = wire?.transport ?? {};
  const source = wire?.addresses?.source4 ?? wire?.addresses?.source6;
  const destination = wire?.addresses?.destination4 ?? wire?.addresses?.destination6;
  if (source === undefined || destination === undefined || protocol === undefined) return undefined;
  const id = rest.icmpId ?? rest.icmp6Id;
  const icmp =
    id === undefined
      ? undefined
      : { id, type: rest.icmpType ?? rest.icmp6Type ?? 0, code: rest.icmpCode ?? rest.icmp6Code ?? 0 };
  return compact({ source, destination, protocol, sourcePort, destinationPort, icmp, zone: wire?.zone });
}

/** Decodes a dump message or NFNLGRP_CONNTRACK_* event. Returns undefined if it contains no flow. */
export function decodeFlow(message: NetlinkMessage): Flow | undefined {
  const { type } = message;
  if (type !== messageType(IPCTNL_MSG_CT_NEW) && type !== messageType(IPCTNL_MSG_CT_DELETE)) return undefined;
  const wire = flowAttributes.read(splitNfgenmsg(message).attributes);
  const original = tupleFromWire(wire.original);
  const reply = tupleFromWire(wire.reply);
  if (original === undefined || reply === undefined) return undefined;
  return compact({
    id: wire.id ?? 0,
    original,
    reply,
    status: wire.status ?? 0,
    mark: wire.mark,
    timeoutSeconds: wire.timeout,
    zone: wire.zone,
    tcpState: wire.protocolInfo?.tcp?.state,
    bytes: wire.sent && Number((wire.sent.bytes ?? 0n) + (wire.received?.bytes ?? 0n)),
  });
}
