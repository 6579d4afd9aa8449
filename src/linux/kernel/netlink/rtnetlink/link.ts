import type { MacAddress } from "../../../../core/index.ts";
import { compact } from "../../../../core/index.ts";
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
  ifinfomsg,
  type operState,
} from "./link-attributes.ts";
import { type BridgePort, kindName, type LinkKind, linkInfo } from "./link-kinds.ts";
import { AF_UNSPEC, RTM_DELLINK, RTM_GETLINK, RTM_NEWLINK, RTM_SETLINK } from "./protocol.ts";

/** An interface index or name in the socket's namespace. */
export type LinkRef = number | string;

const linkAttributes = attributes({
  ...commonLinkAttributes,
  linkInfo: nested(18, linkInfo),
  xdp: nested(43, attributes({ program: attribute(4, u32) })),
});

/** Settings common to all link types. In an update, omitted settings are left unchanged. */
export interface LinkSettings {
  readonly mac?: MacAddress | undefined;
  /** In bytes. */
  readonly mtu?: number | undefined;
  /** Index of the bridge or VRF to attach the link to, or 0 to detach it. */
  readonly master?: number | undefined;
  /** Link group (IFLA_GROUP). An entire group can be deleted with one request. */
  readonly group?: number | undefined;
  readonly up?: boolean | undefined;
  /** File descriptor of the namespace to create the link in or move it to. */
  readonly netnsFd?: number | undefined;
}

export interface NewLink extends LinkSettings {
  /** At most 15 bytes. */
  readonly name: string;
  readonly kind: LinkKind;
  /**
   * Explicit interface index, which lets later messages in the same datagram refer to the new link. Any
   * unused value up to 2^31-1 is allowed; the kernel's own indexes count up from 1. Fails with EBUSY or
   * EEXIST if the index is in use.
   */
  readonly index?: number | undefined;
  /** IFLA_LINK: parent interface index for a macvlan, ipvlan or VLAN link. */
  readonly lower?: number | undefined;
}

export interface LinkChange extends LinkSettings {
  /** New name. The link must be specified by index and, before Linux 6.2, must be down. */
  readonly name?: string | undefined;
  /** Human-readable description; an empty string clears it. Can't be set at creation time. */
  readonly alias?: string | undefined;
  /** Interface index to use in the destination namespace when moving the link. */
  readonly newIndex?: number | undefined;
  readonly addrGenMode?: Value<typeof addrGenMode> | undefined;
  /** New type-specific settings. The link type itself can't be changed. */
  readonly kind?: LinkKind | undefined;
  /** Bridge port settings. The link must have been attached to the bridge by an earlier request. */
  readonly port?: BridgePort | undefined;
}

/** A link as reported by a dump or a notification. */
export interface Link {
  readonly index: number;
  readonly name: string;
  /** ARPHRD_* from include/uapi/linux/if_arp.h; 1 is Ethernet. */
  readonly type: number;
  /** Interface flags (IFF_*). */
  readonly flags: number;
  /** Whether the link is administratively up (IFF_UP). */
  readonly up: boolean;
  readonly mtu: number;
  readonly group: number;
  readonly operState: Value<typeof operState>;
  /** Absent when the link has no Ethernet address. */
  readonly mac?: MacAddress | undefined;
  readonly alias?: string | undefined;
  /** Index of the link's bridge, bond or VRF. */
  readonly master?: number | undefined;
  /** IFLA_LINK: index of the parent interface or veth peer. */
  readonly lower?: number | undefined;
  /** Namespace ID (netnsid) of a parent or peer in another namespace, as seen from this socket. */
  readonly lowerNetnsId?: number | undefined;
  readonly addrGenMode?: Value<typeof addrGenMode> | undefined;
  /** Absent for lo and physical interfaces. */
  readonly kind?: LinkKind | undefined;
  /** ID of the attached XDP program. */
  readonly xdp?: number | undefined;
  /** Present if the link is a bridge port. */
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

/** Returns the request fields that identify a link: either the header index, or IFLA_IFNAME. */
function named(link: LinkRef): { object: string; index: number; attributes: { name?: string } } {
  if (typeof link === "number") return { object: `link ${link}`, index: link, attributes: {} };
  return { object: `link ${link}`, index: 0, attributes: { name: link } };
}

/**
 * Builds an RTM_NEWLINK request that creates a link. Fails with EEXIST if the name is in use.
 *
 * The request can set the index, name, MAC address, MTU, group, master, `up` and namespace,
 * plus everything in {@link VethPeer} for a veth peer. One datagram can therefore create a bridge and assign
 * its addresses:
 *
 *    socket.request([
 *      createLink({ name: "br0", kind: { kind: "bridge" }, index: 1000001, up: true }),
 *      addAddress({ link: 1000001, address: parseInterfaceAddress("10.0.0.1/24") }),
 *    ]);
 *
 * Either end of a veth pair can be the primary. If it is the sandbox end, `netnsFd` creates it in the
 * sandbox, already up, and the next message can attach the peer to a bridge by name or index.
 *
 * The alias, `addrGenMode` and port settings require {@link changeLink}, which can go in the same datagram.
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
 * Builds a request that updates a link. If it identifies the link by name, it can be sent in the same
 * datagram as the request that creates the link. Updates aren't atomic: if the kernel rejects one setting,
 * those already applied remain in effect.
 */
export function changeLink(link: LinkRef, change: LinkChange): NetlinkRequest {
  const { up, kind, port, addrGenMode: mode, ...rest } = change;
  const target = named(link);
  if (typeof link === "string" && rest.name !== undefined) {
    throw new TypeError(`cannot rename link ${link} by name. Use its index instead`);
  }
  // RTM_SETLINK ignores IFLA_LINKINFO, so use RTM_NEWLINK without NLM_F_CREATE to update it.
  const hasInfo = kind !== undefined || port !== undefined;
  return linkMessage({
    call: hasInfo ? "RTM_NEWLINK" : "RTM_SETLINK",
    type: hasInfo ? RTM_NEWLINK : RTM_SETLINK,
    object: target.object,
    index: target.index,
    up,
    attributes: {
      ...rest,
      ...target.attributes,
      familySpecific: mode === undefined ? undefined : { inet6: { addrGenMode: mode } },
      linkInfo: hasInfo ? { kind, port } : undefined,
    },
  });
}

/** Shorthand for a {@link changeLink} request that only updates bridge port settings. */
export function setBridgePort(link: LinkRef, port: BridgePort): NetlinkRequest {
  return changeLink(link, { port });
}

/** Builds an RTM_DELLINK request, which also deletes a veth's peer. Fails with ENODEV if not found. */
export function deleteLink(link: LinkRef): NetlinkRequest {
  return linkMessage({ call: "RTM_DELLINK", type: RTM_DELLINK, ...named(link) });
}

/**
 * Builds an RTM_DELLINK request that deletes every link in a group. For veth pairs this takes about as long
 * as a single deletion (17 ms for 20 pairs). Each bridge adds another 17 ms, with the RTNL lock held.
 *
 * Fails with ENODEV if the group is empty, with EOPNOTSUPP (deleting nothing) if it contains lo or a physical
 * interface, and with EPERM for the default group 0.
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

/** Decodes RTM_NEWLINK or RTM_DELLINK. Returns undefined for AF_BRIDGE port events and other messages. */
export function decodeLink(message: NetlinkMessage): Link | undefined {
  if (message.type !== RTM_NEWLINK && message.type !== RTM_DELLINK) return undefined;
  const { payload } = message;
  const header = ifinfomsg.read(payload);
  if (header.family !== AF_UNSPEC) return undefined;
  const found = linkAttributes.read(payload.subarray(ifinfomsg.size));
  return compact({
    index: header.index,
    name: found.name ?? "",
    type: header.type,
    flags: header.flags,
    up: (header.flags & IFF_UP) !== 0,
    mtu: found.mtu ?? 0,
    group: found.group ?? 0,
    operState: found.operState ?? "unknown",
    mac: found.mac,
    alias: found.alias,
    master: found.master,
    lower: found.lower,
    lowerNetnsId: found.lowerNetnsId,
    addrGenMode: found.familySpecific?.inet6?.addrGenMode,
    xdp: found.xdp?.program,
    ...found.linkInfo,
  });
}

/** Filter for {@link listLinks}. Omitted fields match anything. */
export interface LinkFilter {
  /** Index of the bridge or VRF that the links are attached to. */
  readonly master?: number | undefined;
  /** The kernel's link type name, such as `veth`. */
  readonly kind?: string | undefined;
  /**
   * The netnsid of the namespace whose links to list. Defaults to the socket's namespace. An unknown ID
   * causes EINVAL.
   */
  readonly netnsId?: number | undefined;
}

/** Omits link statistics, which are unused and would dominate the reply (include/uapi/linux/rtnetlink.h). */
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

/** Returns the links in the socket's namespace. Throws KernelError. */
export function listLinks(socket: NetlinkSocket, filter: LinkFilter = {}): Link[] {
  // The kernel ignores the kind if its module isn't loaded.
  return dumpFiltered(socket, query(0, undefined, filter, "links"), decodeLink).filter(
    ({ kind }) => filter.kind === undefined || (kind !== undefined && kindName(kind) === filter.kind),
  );
}

/** Returns a link, or undefined if it doesn't exist. Throws KernelError. */
export function getLink(socket: NetlinkSocket, link: LinkRef): Link | undefined {
  const request =
    typeof link === "number"
      ? query(link, undefined, {}, `link ${link}`)
      : query(0, link, {}, `link ${link}`);
  return socket.get(request, decodeLink, ["ENODEV"]);
}

export interface Promiscuity {
  /** IFLA_PROMISCUITY: the reference count for promiscuous mode. */
  readonly count: number;
  /** Whether promiscuous mode was enabled explicitly (IFF_PROMISC), as by `ip link set promisc on`. */
  readonly byFlag: boolean;
}

const promiscuityAttributes = attributes({ promiscuity: attribute(30, u32) });

/** Returns a link's {@link Promiscuity}, or undefined if the link doesn't exist. Throws KernelError. */
export function getPromiscuity(socket: NetlinkSocket, name: string): Promiscuity | undefined {
  const decode = ({ payload }: NetlinkMessage): Promiscuity => ({
    count: promiscuityAttributes.read(payload.subarray(ifinfomsg.size)).promiscuity ?? 0,
    byFlag: (ifinfomsg.read(payload).flags & IFF_PROMISC) !== 0,
  });
  return socket.get(query(0, name, {}, `link ${name}`), decode, ["ENODEV"]);
}
