import {
  addressPart,
  compact,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  lengthOf,
} from "../../../core/index.ts";
import { type Attributes, attribute, attributes } from "../attributes.ts";
import { type NetlinkMessage, type NetlinkRequest, NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { ipAddress, struct, text, u8, u32, type Value } from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  addressFamily,
  familyFromNumber,
  familyNumber,
  RTM_DELADDR,
  RTM_GETADDR,
  RTM_NEWADDR,
} from "./protocol.ts";

/** struct ifaddrmsg of include/uapi/linux/if_addr.h. */
const ifaddrmsg = struct({ family: u8, prefixLength: u8, flags: u8, scope: u8, index: u32 });

/** IFA_* of include/uapi/linux/if_addr.h. */
const addressAttributes = attributes({
  address: attribute(1, ipAddress),
  local: attribute(2, ipAddress),
  label: attribute(3, text),
  broadcast: attribute(4, ipAddress),
  lifetime: attribute(
    6,
    struct({ preferredSeconds: u32, validSeconds: u32, createdAt: u32, updatedAt: u32 }),
  ),
  flags: attribute(8, u32),
  routePriority: attribute(9, u32),
  protocol: attribute(11, u8),
});

/** A flag of include/uapi/linux/if_addr.h: skip duplicate address detection. The address is usable at once. */
export const IFA_F_NODAD = 0x02;

/** A lifetime without end. */
const INFINITY_LIFE_TIME = 0xffffffff;

/** An IP address of a link. */
export interface LinkAddress {
  /** Index of the link. */
  readonly link: number;
  /** The address with the length of its prefix. */
  readonly address: InterfaceAddress;
  /** Address of the other end of a point-to-point link. The prefix length of `address` then applies to the peer. */
  readonly peer?: IpAddress | undefined;
  readonly broadcast?: IpAddress | undefined;
  /** IPv4 only. Begins with the link's name. */
  readonly label?: string | undefined;
  /** IFA_F_*. */
  readonly flags?: number | undefined;
  /** RT_SCOPE_*; 0 is global. */
  readonly scope?: number | undefined;
  /** IFAPROT_*, a number below 256: the origin of the address. Kernels before 5.18 do not store it. */
  readonly protocol?: number | undefined;
  /** Metric of the route to the prefix. */
  readonly routePriority?: number | undefined;
  /** Lifetime, seconds. The address never expires when absent. */
  readonly validSeconds?: number | undefined;
  /** Time until the address is deprecated, seconds. Equal to `validSeconds` when absent in a request. */
  readonly preferredSeconds?: number | undefined;
}

function addressRequest(call: string, type: number, flags: number, one: LinkAddress): NetlinkRequest {
  return {
    type,
    flags,
    call,
    object: `address ${one.address} on link ${one.link}`,
    body(writer) {
      const local = addressPart(one.address);
      const flags = one.flags ?? 0;
      ifaddrmsg.write(writer, {
        family: addressFamily(local),
        prefixLength: lengthOf(one.address),
        flags: flags > 0xff ? 0 : flags,
        scope: one.scope ?? 0,
        index: one.link,
      });
      addressAttributes.write(writer, {
        local,
        address: one.peer ?? local,
        label: one.label,
        broadcast: one.broadcast,
        lifetime: lifetimeOf(one),
        flags: flags > 0xff ? flags : undefined, // replaces the 8-bit flags of the header
        routePriority: one.routePriority,
        protocol: one.protocol,
      });
    },
  };
}

function lifetimeOf({ validSeconds, preferredSeconds }: LinkAddress) {
  if (validSeconds === undefined && preferredSeconds === undefined) return undefined;
  const valid = validSeconds ?? INFINITY_LIFE_TIME;
  return { validSeconds: valid, preferredSeconds: preferredSeconds ?? valid, createdAt: 0, updatedAt: 0 };
}

/** Builds the RTM_NEWADDR request that adds an address. Fails with EEXIST when the link has the address. */
export function addAddress(address: LinkAddress): NetlinkRequest {
  return addressRequest("RTM_NEWADDR", RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, address);
}

/** Builds the RTM_DELADDR request. Fails with EADDRNOTAVAIL when the link does not have the address. */
export function deleteAddress(
  address: Pick<LinkAddress, "link" | "address" | "peer" | "label">,
): NetlinkRequest {
  return addressRequest("RTM_DELADDR", RTM_DELADDR, 0, address);
}

/**
 * Decodes RTM_NEWADDR or RTM_DELADDR; returns undefined for other messages. Only `link` and `address` are always
 * present.
 */
export function decodeAddress(message: NetlinkMessage): LinkAddress | undefined {
  if (message.type !== RTM_NEWADDR && message.type !== RTM_DELADDR) return undefined;
  const header = ifaddrmsg.read(message.payload);
  if (familyFromNumber(header.family) === undefined) return undefined;
  const found = addressAttributes.read(message.payload.subarray(ifaddrmsg.size));
  // For IPv6, the kernel sends IFA_LOCAL only if the address has a peer.
  const local = found.local ?? found.address;
  return local === undefined ? undefined : addressFrom(header, local, found);
}

function addressFrom(
  header: Value<typeof ifaddrmsg>,
  local: IpAddress,
  found: Attributes<typeof addressAttributes>,
): LinkAddress {
  const { address, lifetime } = found;
  const valid = lifetime?.validSeconds ?? INFINITY_LIFE_TIME;
  const preferred = lifetime?.preferredSeconds ?? INFINITY_LIFE_TIME;
  return compact({
    link: header.index,
    address: interfaceAddress(local, header.prefixLength),
    scope: header.scope,
    flags: found.flags ?? header.flags,
    peer: address === local ? undefined : address,
    broadcast: found.broadcast,
    label: found.label,
    protocol: found.protocol,
    routePriority: found.routePriority,
    validSeconds: valid === INFINITY_LIFE_TIME ? undefined : valid,
    preferredSeconds: preferred === INFINITY_LIFE_TIME ? undefined : preferred,
  });
}

/** Selects the addresses that {@link listAddresses} returns. An absent member matches everything. */
export interface AddressFilter {
  readonly family?: 4 | 6 | undefined;
  /** Index of the link. */
  readonly link?: number | undefined;
}

function addressDump({ family, link = 0 }: AddressFilter): NetlinkRequest {
  return {
    type: RTM_GETADDR,
    flags: 0,
    call: "RTM_GETADDR",
    object: link === 0 ? "addresses" : `addresses of link ${link}`,
    body: (writer) =>
      ifaddrmsg.write(writer, {
        family: familyNumber(family),
        prefixLength: 0,
        flags: 0,
        scope: 0,
        index: link,
      }),
  };
}

/** Returns the addresses in the socket's namespace. Throws KernelError. */
export function listAddresses(socket: NetlinkSocket, filter: AddressFilter = {}): LinkAddress[] {
  const wide = addressDump({ family: filter.family });
  return dumpFiltered(socket, {
    narrow: filter.link === undefined ? wide : addressDump(filter),
    wide,
    decode: decodeAddress,
    wanted: (one) => filter.link === undefined || one.link === filter.link,
  });
}
