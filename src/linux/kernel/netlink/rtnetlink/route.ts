import {
  addressFromBytes,
  addressPart,
  bitsOf,
  compact,
  type Family,
  familyOf,
  type IpAddress,
  lengthOf,
  type Prefix,
  prefixOf,
} from "../../../../core/index.ts";
import { attribute, attributes, nested } from "../attributes.ts";
import type { PacketFlow } from "../flow.ts";
import {
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REPLACE,
} from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import {
  decodeOnly,
  enumerated,
  i32,
  ipAddress,
  readU16,
  struct,
  u8,
  u16,
  u16be,
  u32,
  type Value,
} from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  addressFamily,
  familyFromNumber,
  familyNumber,
  RTM_DELROUTE,
  RTM_GETROUTE,
  RTM_NEWROUTE,
  unspecifiedAddress,
} from "./protocol.ts";

/** rtm_type values (RTN_* in include/uapi/linux/rtnetlink.h). */
const routeType = enumerated(u8, {
  unspecified: 0,
  unicast: 1,
  local: 2,
  broadcast: 3,
  anycast: 4,
  multicast: 5,
  blackhole: 6,
  unreachable: 7,
  prohibit: 8,
  throw: 9,
  nat: 10,
});

/** What a route does with a packet. */
export type RouteType = Value<typeof routeType>;

/** struct rtmsg from include/uapi/linux/rtnetlink.h. */
const rtmsg = struct({
  family: u8,
  destinationLength: u8,
  sourceLength: u8,
  tos: u8,
  table: u8,
  protocol: u8,
  scope: u8,
  type: routeType,
  flags: u32,
});

/** RTAX_* from include/uapi/linux/rtnetlink.h, nested in RTA_METRICS. */
const routeMetrics = attributes({ mtu: attribute(2, u32) });

/** struct rtvia: a cross-family gateway, such as an IPv6 next hop for an IPv4 route. */
const via = decodeOnly((bytes) => addressFromBytes(bytes.subarray(2)));

/** struct rtnexthop: length, flags, weight minus one, link index. Attributes follow it. */
const rtnexthop = struct({ length: u16, flags: u8, hops: u8, index: i32 });
const nextHopAttributes = attributes({ gateway: attribute(5, ipAddress), via: attribute(18, via) });

/** One next hop of a multipath route. */
export interface NextHop {
  readonly gateway?: IpAddress | undefined;
  /** A gateway in a different address family from the route. */
  readonly via?: IpAddress | undefined;
  /** Index of the outgoing link. */
  readonly link?: number | undefined;
  /** 1 to 256. The kernel distributes traffic in proportion to the weights. */
  readonly weight: number;
  /** Next hop flags (RTNH_F_*). */
  readonly flags: number;
}

/** RTA_MULTIPATH: an array of struct rtnexthop. Reading ignores a truncated element at the end. */
const nextHops = decodeOnly((bytes): readonly NextHop[] => {
  const hops: NextHop[] = [];
  let at = 0;
  while (at + rtnexthop.size <= bytes.length) {
    const length = readU16(bytes, at);
    if (length < rtnexthop.size || at + length > bytes.length) break;
    hops.push(readNextHop(bytes.subarray(at, at + length)));
    at += (length + 3) & ~3;
  }
  return hops;
});

function readNextHop(bytes: Buffer): NextHop {
  const { flags, hops, index } = rtnexthop.read(bytes);
  return {
    weight: hops + 1,
    flags,
    ...(index === 0 ? {} : { link: index }),
    ...nextHopAttributes.read(bytes.subarray(rtnexthop.size)),
  };
}

/** RTA_* from include/uapi/linux/rtnetlink.h. */
const routeAttributes = attributes({
  destination: attribute(1, ipAddress),
  source: attribute(2, ipAddress),
  link: attribute(4, u32),
  gateway: attribute(5, ipAddress),
  priority: attribute(6, u32),
  preferredSource: attribute(7, ipAddress),
  metrics: nested(8, routeMetrics),
  nextHops: attribute(9, nextHops),
  table: attribute(15, u32),
  via: attribute(18, via),
});

/** Routing table ID (enum rt_class_t in include/uapi/linux/rtnetlink.h). */
export const RT_TABLE_MAIN = 254;
/** Route origins. The kernel doesn't interpret RTPROT_STATIC or higher values. */
export const RTPROT_KERNEL = 2;
const RTPROT_STATIC = 4;
export const RTPROT_RA = 9;
export const RTPROT_DHCP = 16;
/** Route scopes, which indicate the distance to the destination. */
const RT_SCOPE_UNIVERSE = 0;
export const RT_SCOPE_LINK = 253;
const RT_SCOPE_NOWHERE = 255;
/** Set in replies for cached routes, as opposed to routing table entries. */
export const RTM_F_CLONED = 0x200;
/** Makes a lookup return the routing table entry, without anything learned from ICMP. */
const RTM_F_FIB_MATCH = 0x2000;

/** An IPv4 or IPv6 route. */
export interface Route {
  readonly destination: Prefix;
  /** RTA_GATEWAY: a gateway in the same address family as the destination. */
  readonly gateway?: IpAddress | undefined;
  /** RTA_VIA: a gateway in a different address family from the destination. */
  readonly via?: IpAddress | undefined;
  /** Index of the outgoing link. */
  readonly link?: number | undefined;
  /** Route metric (RTA_PRIORITY); lowest wins. Defaults to 0, which the kernel changes to 1024 for IPv6. */
  readonly priority?: number | undefined;
  readonly table?: number | undefined;
  /**
   * Route origin. Defaults to RTPROT_STATIC when adding a route. If it is omitted from a delete request,
   * routes of any origin match.
   */
  readonly protocol?: number | undefined;
  /** RT_SCOPE_*. */
  readonly scope?: number | undefined;
  readonly type?: RouteType | undefined;
  /** RTA_PREFSRC: the preferred source address for locally generated packets. */
  readonly preferredSource?: IpAddress | undefined;
  /** RTAX_MTU, in bytes. */
  readonly mtu?: number | undefined;
  /** RTA_MULTIPATH: multiple next hops, used instead of `gateway` and `link`. */
  readonly nextHops?: readonly NextHop[] | undefined;
  /** IPv6 only: the route applies only to packets from this prefix. */
  readonly source?: Prefix | undefined;
  readonly tos?: number | undefined;
  /** Route flags (RTNH_F_* and RTM_F_*). */
  readonly flags?: number | undefined;
}

/** A unicast route in the main table, which is the only kind that weft writes. */
export type NewRoute = Pick<Route, "destination" | "gateway" | "link" | "priority" | "protocol">;

function routeRequest(call: string, type: number, flags: number, route: NewRoute): NetlinkRequest {
  const deletes = type === RTM_DELROUTE;
  const { destination, gateway, link, priority } = route;
  return {
    type,
    flags,
    call,
    object: `route ${destination}`,
    body(writer) {
      rtmsg.write(writer, {
        family: addressFamily(destination),
        destinationLength: lengthOf(destination),
        sourceLength: 0,
        tos: 0,
        table: RT_TABLE_MAIN,
        protocol: route.protocol ?? (deletes ? 0 : RTPROT_STATIC),
        scope: impliedScope(route, deletes),
        type: deletes ? "unspecified" : "unicast",
        flags: 0,
      });
      const address = lengthOf(destination) === 0 ? undefined : addressPart(destination);
      routeAttributes.write(writer, { destination: address, link, gateway, priority });
    },
  };
}

/**
 * Returns the scope that the kernel expects for a route, or the wildcard scope if the route is being deleted.
 * IPv6 routes have no scope.
 */
function impliedScope({ destination, gateway }: NewRoute, deletes: boolean): number {
  if (familyOf(destination) === 6) return RT_SCOPE_UNIVERSE;
  if (deletes) return RT_SCOPE_NOWHERE;
  return gateway === undefined ? RT_SCOPE_LINK : RT_SCOPE_UNIVERSE;
}

/**
 * Builds an RTM_NEWROUTE request. Fails with EEXIST if the table already has a route with the same
 * destination and metric.
 */
export function addRoute(route: NewRoute): NetlinkRequest {
  return routeRequest("RTM_NEWROUTE", RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, route);
}

/** Builds an RTM_NEWROUTE request that replaces any route with the same destination and metric. */
export function replaceRoute(route: NewRoute): NetlinkRequest {
  return routeRequest("RTM_NEWROUTE", RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE, route);
}

/** Builds an RTM_DELROUTE request for the first route matching all given fields (ESRCH if none does). */
export function deleteRoute(route: NewRoute): NetlinkRequest {
  return routeRequest("RTM_DELROUTE", RTM_DELROUTE, 0, route);
}

/**
 * Decodes RTM_NEWROUTE or RTM_DELROUTE for IPv4 and IPv6; returns undefined for other messages. The table,
 * protocol, scope, type, flags and priority are always present.
 */
export function decodeRoute(message: NetlinkMessage): Route | undefined {
  if (message.type !== RTM_NEWROUTE && message.type !== RTM_DELROUTE) return undefined;
  const header = rtmsg.read(message.payload);
  const family = familyFromNumber(header.family);
  if (family === undefined) return undefined;
  const found = routeAttributes.read(message.payload.subarray(rtmsg.size));
  const { destination, source, metrics, table, priority, ...rest } = found;
  return compact({
    ...rest,
    ...metrics,
    destination: prefixOf(destination ?? unspecifiedAddress(family), header.destinationLength),
    table: table ?? header.table,
    priority: priority ?? 0,
    protocol: header.protocol,
    scope: header.scope,
    type: header.type,
    flags: header.flags,
    tos: header.tos === 0 ? undefined : header.tos,
    source: source === undefined ? undefined : prefixOf(source, header.sourceLength),
  });
}

/** Filter for {@link listRoutes}. Omitted fields match anything. */
export interface RouteFilter {
  readonly family?: Family | undefined;
  readonly table?: number | undefined;
  readonly protocol?: number | undefined;
}

/** Builds a query for the routes that match `filter`, or a route lookup for the address `to`. */
export function routeQuery(filter: RouteFilter, to?: IpAddress, flags = 0): NetlinkRequest {
  const { table = 0 } = filter;
  return {
    type: RTM_GETROUTE,
    flags: 0,
    call: "RTM_GETROUTE",
    object: to !== undefined ? `route to ${to}` : table === 0 ? "routes" : `routes of table ${table}`,
    body(writer) {
      rtmsg.write(writer, {
        family: familyNumber(filter.family),
        destinationLength: to === undefined ? 0 : bitsOf(familyOf(to)),
        sourceLength: 0,
        tos: 0,
        table: table < 256 ? table : 0,
        protocol: filter.protocol ?? 0,
        scope: 0,
        type: "unspecified",
        flags,
      });
      routeAttributes.write(writer, {
        destination: to,
        table: filter.table === undefined || table < 256 ? undefined : table,
      });
    },
  };
}

/** Returns the routes in the socket's namespace, excluding cached routes. Throws KernelError. */
export function listRoutes(socket: NetlinkSocket, filter: RouteFilter = {}): Route[] {
  const { family } = filter;
  // Dump IPv4 and IPv6 separately: a combined dump stops early if one of them doesn't have the table.
  const families: readonly Family[] = family === undefined ? [4, 6] : [family];
  return families.flatMap((one) => dumpFiltered(socket, routeQuery({ ...filter, family: one }), decodeRoute));
}

/** Errors that a lookup returns if there is no route or the route rejects traffic. */
const noRoute = ["ENETUNREACH", "EHOSTUNREACH", "EACCES", "EINVAL", "EOPNOTSUPP", "EAFNOSUPPORT"];

/**
 * Looks up the route to `address`, like `ip route get`. Returns undefined if the address is unreachable.
 * Throws KernelError.
 */
export function routeTo(socket: NetlinkSocket, address: IpAddress): Route | undefined {
  return socket.get(routeQuery({ family: familyOf(address) }, address), decodeRoute, noRoute);
}

/** Returns the `mtu` metric of the route to `address`, if it has one. Throws KernelError. */
export function routeMtuTo(socket: NetlinkSocket, address: IpAddress): number | undefined {
  const query = routeQuery({ family: familyOf(address) }, address, RTM_F_FIB_MATCH);
  return socket.get(query, decodeRoute, noRoute)?.mtu;
}

/** The RTA_* attributes that describe a packet in a route lookup. */
const flowAttributes = attributes({
  destination: attribute(1, ipAddress),
  source: attribute(2, ipAddress),
  iif: attribute(3, u32),
  mark: attribute(16, u32),
  protocol: attribute(27, u8),
  sourcePort: attribute(28, u16be),
  destinationPort: attribute(29, u16be),
});
/** Makes an IPv4 lookup report the table that it used. */
const RTM_F_LOOKUP_TABLE = 0x1000;

/** Returns the routing table entry for a packet, or undefined if the kernel rejects it. Throws KernelError. */
export function routeOfFlow(socket: NetlinkSocket, flow: PacketFlow): Route | undefined {
  const family = familyOf(flow.destination);
  const body: NetlinkRequest["body"] = (writer) => {
    rtmsg.write(writer, {
      ...{ family: familyNumber(family), tos: 0, table: 0, protocol: 0, scope: 0, type: "unspecified" },
      destinationLength: bitsOf(family),
      sourceLength: flow.source === undefined ? 0 : bitsOf(family),
      flags: RTM_F_FIB_MATCH | (family === 4 ? RTM_F_LOOKUP_TABLE : 0),
    });
    flowAttributes.write(writer, { ...flow, iif: flow.iif?.index });
  };
  // EXDEV comes from rp_filter, and ENODEV from an incoming link that was just deleted.
  return socket.get({ ...routeQuery({}, flow.destination), body }, decodeRoute, [
    ...noRoute,
    "EXDEV",
    "ENODEV",
  ]);
}
