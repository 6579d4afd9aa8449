import type { MacAddress } from "../../../core/index.ts";
import { type Attributes, attribute, attributes, nested } from "../attributes.ts";
import { type NetlinkMessage, type NetlinkRequest, NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { i32, text, u32, type Value } from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  type addrGenMode,
  commonLinkAttributes,
  IFF_PROMISC,
  IFF_UP,
  type Ipv6Conf,
  ifinfomsg,
  type operState,
} from "./link-attributes.ts";
import { type BridgePort, kindName, type LinkKind, linkInfo } from "./link-kinds.ts";
import { AF_UNSPEC, RTM_DELLINK, RTM_GETLINK, RTM_NEWLINK, RTM_SETLINK } from "./protocol.ts";

/** Names a link in the socket's namespace, by its index or by its name. */
export type LinkRef = number | string;

const linkAttributes = attributes({ ...commonLinkAttributes, linkInfo: nested(18, linkInfo) });

/** Settings that every kind of link has. In a change, absent settings keep their values. */
export interface LinkSettings {
  readonly mac?: MacAddress | undefined;
  /** Bytes. */
  readonly mtu?: number | undefined;
  /** Packets. */
  readonly txQueueLength?: number | undefined;
  /** Index of the bridge or VRF that the link joins as a port; 0 removes the link from it. */
  readonly master?: number | undefined;
  /** IFLA_GROUP: the number of the link's group. One request can delete all links of a group. */
  readonly group?: number | undefined;
  readonly up?: boolean | undefined;
  /** Open descriptor of the namespace in which the link is created or to which it moves. */
  readonly netnsFd?: number | undefined;
}

/** Describes a link to create. */
export interface NewLink extends LinkSettings {
  /** At most 15 bytes. */
  readonly name: string;
  readonly kind: LinkKind;
  /**
   * Index of the new link. Later messages in the same datagram can refer to the link by this index. Any number up to
   * 2^31-1 that is free in the link's namespace is allowed; the kernel itself counts up from 1. Fails with EBUSY or
   * EEXIST when the index is taken.
   */
  readonly index?: number | undefined;
  /** IFLA_LINK: index of the parent link of a macvlan, ipvlan or VLAN link. */
  readonly lower?: number | undefined;
  /**
   * Id of the namespace of `lower`, as assigned in the socket's namespace. Absent when `lower` is in the socket's
   * namespace.
   */
  readonly lowerNetnsId?: number | undefined;
  readonly numTxQueues?: number | undefined;
  readonly numRxQueues?: number | undefined;
}

/** A change of an existing link. */
export interface LinkChange extends LinkSettings {
  /** New name. The request must then identify the link by its index. Before Linux 6.2 the link must also be down. */
  readonly name?: string | undefined;
  /** A description for people; an empty string removes it. The kernel ignores it in the request that creates a link. */
  readonly alias?: string | undefined;
  /** New index in the namespace to which the link moves. */
  readonly newIndex?: number | undefined;
  readonly addrGenMode?: Value<typeof addrGenMode> | undefined;
  /** New settings specific to the link's kind. The kind itself cannot change. */
  readonly kind?: LinkKind | undefined;
  /** Settings as a bridge port. The link must already be a port; setting `master` in the same request is too late. */
  readonly port?: BridgePort | undefined;
}

/** A link as reported by a dump or a notification. */
export interface Link {
  readonly index: number;
  readonly name: string;
  /** ARPHRD_* of include/uapi/linux/if_arp.h; 1 is Ethernet. */
  readonly type: number;
  /** IFF_*. */
  readonly flags: number;
  /** Whether the link is administratively up (IFF_UP). */
  readonly up: boolean;
  readonly mtu: number;
  readonly group: number;
  readonly txQueueLength: number;
  readonly operState: Value<typeof operState>;
  /** Absent when the link has no Ethernet address. */
  readonly mac?: MacAddress | undefined;
  readonly alias?: string | undefined;
  /** Index of the link's bridge, bond or VRF. */
  readonly master?: number | undefined;
  /** IFLA_LINK: index of the parent link, or of the other end of a veth pair. */
  readonly lower?: number | undefined;
  /** Id of the namespace of `lower`, if that is another namespace. The id is valid only in the socket's namespace. */
  readonly lowerNetnsId?: number | undefined;
  readonly addrGenMode?: Value<typeof addrGenMode> | undefined;
  /** Absent when the kernel or the link has no IPv6. */
  readonly ipv6Conf?: Ipv6Conf | undefined;
  /** Absent for lo and for hardware. */
  readonly kind?: LinkKind | undefined;
  /** Settings as a bridge port. */
  readonly port?: BridgePort | undefined;
}

interface LinkMessage {
  readonly call: string;
  readonly type: number;
  readonly flags?: number;
  readonly object: string;
  readonly index: number;
  readonly up?: boolean | undefined;
  readonly attributes?: Attributes<typeof linkAttributes>;
}

function linkMessage(message: LinkMessage): NetlinkRequest {
  return {
    type: message.type,
    flags: message.flags ?? 0,
    call: message.call,
    object: message.object,
    body(writer) {
      const flags = message.up === true ? IFF_UP : 0;
      const change = message.up === undefined ? 0 : IFF_UP;
      ifinfomsg.write(writer, { family: AF_UNSPEC, type: 0, index: message.index, flags, change });
      linkAttributes.write(writer, message.attributes ?? {});
    },
  };
}

/** Returns how a request identifies a link: by an index in its header, or by IFLA_IFNAME and index 0. */
function named(link: LinkRef): { object: string; index: number; attributes: { name?: string } } {
  if (typeof link === "number") return { object: `link ${link}`, index: link, attributes: {} };
  return { object: `link ${link}`, index: 0, attributes: { name: link } };
}

/**
 * Builds the RTM_NEWLINK request that creates a link. Fails with EEXIST when the name is taken.
 *
 * The kernel takes the index, name, MAC address, MTU, group, queue length, master, `up` and the namespace from this
 * request. For the second end of a veth pair it takes everything in {@link VethPeer}. So a single datagram can create a
 * bridge with its addresses:
 *
 *     socket.request([
 *       createLink({ name: "br0", kind: { kind: "bridge" }, index: 1000001, up: true }),
 *       addAddress({ link: 1000001, address: parseInterfaceAddress("10.0.0.1/24") }),
 *     ]);
 *
 * Either end of a veth pair can be the first. If the end in the sandbox is the first, `netnsFd` creates it there, and
 * it is up at once. The next message can make the other end a bridge port, by its name or index.
 *
 * The alias, `addrGenMode` and port settings require {@link changeLink}. Both requests may be in the same datagram.
 */
export function createLink(link: NewLink): NetlinkRequest {
  const { index = 0, up, kind, ...rest } = link;
  return linkMessage({
    call: "RTM_NEWLINK",
    type: RTM_NEWLINK,
    flags: NLM_F_CREATE | NLM_F_EXCL,
    object: `link ${link.name}`,
    index,
    up,
    attributes: { ...rest, linkInfo: { kind } },
  });
}

/**
 * Builds the request that changes a link. If it identifies the link by name, it may be in the same datagram as the
 * request that creates the link. If the kernel refuses one setting, the settings that it applied before remain.
 */
export function changeLink(link: LinkRef, change: LinkChange): NetlinkRequest {
  const { up, kind, port, addrGenMode: mode, ...rest } = change;
  const target = named(link);
  if (typeof link === "string" && rest.name !== undefined) {
    throw new TypeError(`link ${link} cannot be renamed by name: give its index`);
  }
  // RTM_SETLINK ignores IFLA_LINKINFO. RTM_NEWLINK reads it, and creates no link without NLM_F_CREATE.
  const special = kind !== undefined || port !== undefined;
  return linkMessage({
    call: special ? "RTM_NEWLINK" : "RTM_SETLINK",
    type: special ? RTM_NEWLINK : RTM_SETLINK,
    object: target.object,
    index: target.index,
    up,
    attributes: {
      ...rest,
      ...target.attributes,
      familySpecific: mode === undefined ? undefined : { inet6: { addrGenMode: mode } },
      linkInfo: special ? { kind, port } : undefined,
    },
  });
}

/** Builds the request that changes the settings of a bridge port. Short for {@link changeLink}. */
export function setBridgePort(link: LinkRef, port: BridgePort): NetlinkRequest {
  return changeLink(link, { port });
}

/**
 * Builds the RTM_DELLINK request. Deleting one end of a veth pair deletes both. Fails with ENODEV when the link does
 * not exist.
 */
export function deleteLink(link: LinkRef): NetlinkRequest {
  return linkMessage({ call: "RTM_DELLINK", type: RTM_DELLINK, ...named(link) });
}

/**
 * Builds the RTM_DELLINK request that deletes all links of a group. For veth pairs this takes about as long as a single
 * deletion (17 ms for 20 pairs). Each bridge takes 17 ms of its own, during which the kernel holds its RTNL lock.
 *
 * Fails with ENODEV when the group is empty. Fails with EOPNOTSUPP, and deletes nothing, when the group contains
 * hardware or lo. Fails with EPERM for group 0, because every link is in this group by default.
 */
export function deleteLinkGroup(group: number): NetlinkRequest {
  return linkMessage({
    call: "RTM_DELLINK",
    type: RTM_DELLINK,
    object: `link group ${group}`,
    index: 0,
    attributes: { group },
  });
}

/**
 * Decodes RTM_NEWLINK or RTM_DELLINK. Returns undefined for other messages, and for the messages of a bridge about its
 * ports (AF_BRIDGE).
 */
export function decodeLink(message: NetlinkMessage): Link | undefined {
  if (message.type !== RTM_NEWLINK && message.type !== RTM_DELLINK) return undefined;
  const { payload } = message;
  const header = ifinfomsg.read(payload);
  if (header.family !== AF_UNSPEC) return undefined;
  const found = linkAttributes.read(payload.subarray(ifinfomsg.size));
  return linkFrom(header, found);
}

function linkFrom(header: Value<typeof ifinfomsg>, found: Attributes<typeof linkAttributes>): Link {
  const { addrGenMode, conf } = found.familySpecific?.inet6 ?? {};
  return {
    index: header.index,
    name: found.name ?? "",
    type: header.type,
    flags: header.flags,
    up: (header.flags & IFF_UP) !== 0,
    mtu: found.mtu ?? 0,
    group: found.group ?? 0,
    txQueueLength: found.txQueueLength ?? 0,
    operState: found.operState ?? "unknown",
    ...present("mac", found.mac),
    ...present("alias", found.alias),
    ...present("master", found.master),
    ...present("lower", found.lower),
    ...present("lowerNetnsId", found.lowerNetnsId),
    ...present("addrGenMode", addrGenMode),
    ...present("ipv6Conf", conf),
    ...found.linkInfo,
  };
}

/**
 * Returns an object with the member `name`, or without it when the value is undefined. So two readings of the same link
 * are deeply equal.
 */
function present<K extends string, T>(name: K, value: T | undefined): { readonly [N in K]?: T } {
  return value === undefined ? {} : ({ [name]: value } as { [N in K]: T }); // the only key is `name`
}

/** Selects the links that {@link listLinks} returns. An absent member matches everything. */
export interface LinkFilter {
  /** Index of the bridge or VRF that has the links as ports. */
  readonly master?: number | undefined;
  /** The kernel's name of the links' kind, such as `veth`. */
  readonly kind?: string | undefined;
  readonly group?: number | undefined;
  /** Asks for the links of the namespace with this id, instead of the socket's. The kernel answers EINVAL if there is none. */
  readonly netnsId?: number | undefined;
}

/**
 * RTEXT_FILTER_SKIP_STATS of include/uapi/linux/rtnetlink.h: omit the statistics. They would be most of the answer, and
 * nothing reads them.
 */
const RTEXT_FILTER_SKIP_STATS = 8;

const queryAttributes = attributes({
  name: attribute(3, text),
  master: attribute(10, u32),
  linkInfo: nested(18, attributes({ kind: attribute(1, text) })),
  extendedMask: attribute(29, u32),
  netnsId: attribute(46, i32),
});

function query(index: number, name: string | undefined, filter: LinkFilter, object: string): NetlinkRequest {
  return {
    type: RTM_GETLINK,
    flags: 0,
    call: "RTM_GETLINK",
    object,
    body(writer) {
      ifinfomsg.write(writer, { family: AF_UNSPEC, type: 0, index, flags: 0, change: 0 });
      queryAttributes.write(writer, {
        name,
        master: filter.master,
        linkInfo: filter.kind === undefined ? undefined : { kind: filter.kind },
        extendedMask: RTEXT_FILTER_SKIP_STATS,
        netnsId: filter.netnsId,
      });
    },
  };
}

/** Returns the links of the socket's namespace. Throws KernelError. */
export function listLinks(socket: NetlinkSocket, filter: LinkFilter = {}): Link[] {
  const wide = query(0, undefined, { netnsId: filter.netnsId }, "links");
  const narrowed = filter.master !== undefined || filter.kind !== undefined;
  return dumpFiltered(socket, {
    narrow: narrowed ? query(0, undefined, filter, "links") : wide,
    wide,
    decode: decodeLink,
    wanted: (link) =>
      (filter.master === undefined || link.master === filter.master) &&
      (filter.kind === undefined || (link.kind !== undefined && kindName(link.kind) === filter.kind)) &&
      (filter.group === undefined || link.group === filter.group),
  });
}

/** Returns one link; undefined when it does not exist. Throws KernelError. */
export function getLink(socket: NetlinkSocket, link: LinkRef): Link | undefined {
  const request =
    typeof link === "number"
      ? query(link, undefined, {}, `link ${link}`)
      : query(0, link, {}, `link ${link}`);
  return socket.get(request, decodeLink, ["ENODEV"]);
}

/** Whether a link receives frames to all MAC addresses. */
export interface Promiscuity {
  /** IFLA_PROMISCUITY: the number of users that have requested promiscuous mode. */
  readonly count: number;
  /** Whether one of these requests is the flag IFF_PROMISC, which `ip link set promisc on` sets. */
  readonly byFlag: boolean;
}

const promiscuityAttributes = attributes({ promiscuity: attribute(30, u32) });

/** Returns the {@link Promiscuity} of one link; undefined when the link does not exist. Throws KernelError. */
export function getPromiscuity(socket: NetlinkSocket, name: string): Promiscuity | undefined {
  const decode = ({ payload }: NetlinkMessage): Promiscuity => ({
    count: promiscuityAttributes.read(payload.subarray(ifinfomsg.size)).promiscuity ?? 0,
    byFlag: (ifinfomsg.read(payload).flags & IFF_PROMISC) !== 0,
  });
  return socket.get(query(0, name, {}, `link ${name}`), decode, ["ENODEV"]);
}
