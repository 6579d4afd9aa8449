import { compact, type Family, type IpAddress, type MacAddress } from "../../../core/index.ts";
import { attribute, attributes } from "../attributes.ts";
import { type NetlinkMessage, type NetlinkRequest, NLM_F_CREATE, NLM_F_REPLACE } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { i32, ipAddress, linkLayerAddress, padding, struct, u8, u16, u16be, u32 } from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  addressFamily,
  familyFromNumber,
  familyNumber,
  RTM_DELNEIGH,
  RTM_GETNEIGH,
  RTM_NEWNEIGH,
} from "./protocol.ts";

/** struct ndmsg of include/uapi/linux/neighbour.h. */
export const ndmsg = struct({
  family: u8,
  pad: padding(3),
  link: i32,
  state: u16,
  flags: u8,
  type: u8,
});

/** NDA_* of include/uapi/linux/neighbour.h. Neighbours and FDB entries share these attributes. */
export const neighbourAttributes = attributes({
  destination: attribute(1, ipAddress),
  mac: attribute(2, linkLayerAddress),
  vlan: attribute(5, u16),
  port: attribute(6, u16be),
  vni: attribute(7, u32),
  interface: attribute(8, u32),
  master: attribute(9, u32),
  sourceVni: attribute(11, u32),
  protocol: attribute(12, u8),
});

/** States of an entry, include/uapi/linux/neighbour.h. */
export const NUD_NOARP = 0x40;
export const NUD_PERMANENT = 0x80;

/** The entry belongs to the link itself: to a VXLAN link's FDB, or to a bridge's own addresses. */
export const NTF_SELF = 0x02;
/** The entry belongs to the bridge that has the link as a port. */
export const NTF_MASTER = 0x04;
export const NTF_PROXY = 0x08;
export const NTF_STICKY = 0x40;

/** An entry of the ARP or neighbour discovery table. */
export interface Neighbour {
  /** Index of the link. */
  readonly link: number;
  readonly address: IpAddress;
  /** Absent in proxy entries, and while the kernel has not resolved the address. */
  readonly mac?: MacAddress | undefined;
  /** NUD_*. NUD_PERMANENT when absent in a request that creates an entry. */
  readonly state?: number | undefined;
  /** NTF_*: NTF_PROXY and others, from include/uapi/linux/neighbour.h. */
  readonly flags?: number | undefined;
  /** NDA_PROTOCOL: the origin of the entry, RTPROT_*. */
  readonly protocol?: number | undefined;
}

function neighbourRequest(call: string, type: number, flags: number, one: Neighbour): NetlinkRequest {
  return {
    type,
    flags,
    call,
    object: `neighbour ${one.address} on link ${one.link}`,
    body(writer) {
      ndmsg.write(writer, {
        family: addressFamily(one.address),
        link: one.link,
        state: one.state ?? (type === RTM_DELNEIGH ? 0 : NUD_PERMANENT),
        flags: one.flags ?? 0,
        type: 0,
      });
      neighbourAttributes.write(writer, { destination: one.address, mac: one.mac, protocol: one.protocol });
    },
  };
}

/** Builds the RTM_NEWNEIGH request that creates or changes an entry. */
export function replaceNeighbour(neighbour: Neighbour): NetlinkRequest {
  return neighbourRequest("RTM_NEWNEIGH", RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, neighbour);
}

/**
 * Builds the RTM_DELNEIGH request. Fails with ENOENT when the entry does not exist. A proxy entry requires NTF_PROXY in
 * `flags`.
 */
export function deleteNeighbour(neighbour: Pick<Neighbour, "link" | "address" | "flags">): NetlinkRequest {
  return neighbourRequest("RTM_DELNEIGH", RTM_DELNEIGH, 0, neighbour);
}

/**
 * Decodes RTM_NEWNEIGH or RTM_DELNEIGH for IPv4 and IPv6. Returns undefined for other messages, such as FDB entries.
 */
export function decodeNeighbour(message: NetlinkMessage): Neighbour | undefined {
  if (message.type !== RTM_NEWNEIGH && message.type !== RTM_DELNEIGH) return undefined;
  const header = ndmsg.read(message.payload);
  if (familyFromNumber(header.family) === undefined) return undefined;
  const found = neighbourAttributes.read(message.payload.subarray(ndmsg.size));
  if (found.destination === undefined) return undefined;
  return compact({
    link: header.link,
    address: found.destination,
    state: header.state,
    flags: header.flags,
    mac: found.mac,
    protocol: found.protocol,
  });
}

/** Selects the neighbours that {@link listNeighbours} returns. An absent member matches everything. */
export interface NeighbourFilter {
  readonly family?: Family | undefined;
  /** Index of the link. */
  readonly link?: number | undefined;
  /** When true, selects the proxy entries. The kernel never lists them together with the other entries. */
  readonly proxy?: boolean | undefined;
}

function neighbourDump({ family, link, proxy }: NeighbourFilter): NetlinkRequest {
  return {
    type: RTM_GETNEIGH,
    flags: 0,
    call: "RTM_GETNEIGH",
    object: link === undefined ? "neighbours" : `neighbours of link ${link}`,
    body(writer) {
      const flags = proxy === true ? NTF_PROXY : 0;
      ndmsg.write(writer, { family: familyNumber(family), link: 0, state: 0, flags, type: 0 });
      neighbourAttributes.write(writer, { interface: link });
    },
  };
}

/** Returns the neighbours in the socket's namespace. Throws KernelError. */
export function listNeighbours(socket: NetlinkSocket, filter: NeighbourFilter = {}): Neighbour[] {
  const { link, ...unfiltered } = filter;
  return dumpFiltered(socket, {
    narrow: neighbourDump(filter),
    wide: neighbourDump(unfiltered),
    decode: decodeNeighbour,
    wanted: (one) => link === undefined || one.link === link,
  });
}
