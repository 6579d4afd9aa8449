import {
  addressPart,
  compact,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  lengthOf,
} from "../../../../core/index.ts";
import { attribute, attributes } from "../attributes.ts";
import { type NetlinkMessage, type NetlinkRequest, NLM_F_CREATE, NLM_F_EXCL } from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { ipAddress, struct, u8, u32 } from "../wire.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import {
  addressFamily,
  familyFromNumber,
  familyNumber,
  RTM_DELADDR,
  RTM_GETADDR,
  RTM_NEWADDR,
} from "./protocol.ts";

/** struct ifaddrmsg from include/uapi/linux/if_addr.h. */
const ifaddrmsg = struct({ family: u8, prefixLength: u8, flags: u8, scope: u8, index: u32 });

/** IFA_* from include/uapi/linux/if_addr.h. */
const addressAttributes = attributes({
  address: attribute(1, ipAddress),
  local: attribute(2, ipAddress),
  broadcast: attribute(4, ipAddress),
  flags: attribute(8, u32),
  protocol: attribute(11, u8),
});

/** Skips duplicate address detection, so the address is usable immediately (linux/if_addr.h). */
export const IFA_F_NODAD = 0x02;

/** An IP address assigned to a link. */
export interface LinkAddress {
  /** Interface index. */
  readonly link: number;
  /** The address and prefix length, in CIDR notation. */
  readonly address: InterfaceAddress;
  /** Peer address on a point-to-point link. If set, the prefix length in `address` applies to the peer. */
  readonly peer?: IpAddress | undefined;
  readonly broadcast?: IpAddress | undefined;
  /** Address flags (IFA_F_*). */
  readonly flags?: number | undefined;
  /** RT_SCOPE_*; 0 is global. */
  readonly scope?: number | undefined;
  /** Who added the address, as an 8-bit IFAPROT_* value. Not stored before Linux 5.18. */
  readonly protocol?: number | undefined;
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
        broadcast: one.broadcast,
        flags: flags > 0xff ? flags : undefined, // overrides the header's 8-bit flags
        protocol: one.protocol,
      });
    },
  };
}

/** Builds an RTM_NEWADDR request, which fails with EEXIST if the link already has the address. */
export function addAddress(address: LinkAddress): NetlinkRequest {
  return addressRequest("RTM_NEWADDR", RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, address);
}

/** Builds an RTM_DELADDR request, which fails with EADDRNOTAVAIL if the address isn't assigned. */
export function deleteAddress(address: Pick<LinkAddress, "link" | "address">): NetlinkRequest {
  return addressRequest("RTM_DELADDR", RTM_DELADDR, 0, address);
}

/** Decodes RTM_NEWADDR or RTM_DELADDR. Returns undefined for other messages. */
export function decodeAddress(message: NetlinkMessage): LinkAddress | undefined {
  if (message.type !== RTM_NEWADDR && message.type !== RTM_DELADDR) return undefined;
  const header = ifaddrmsg.read(message.payload);
  if (familyFromNumber(header.family) === undefined) return undefined;
  const found = addressAttributes.read(message.payload.subarray(ifaddrmsg.size));
  // For IPv6, the kernel sends IFA_LOCAL only if the address has a peer.
  const local = found.local ?? found.address;
  if (local === undefined) return undefined;
  return compact({
    link: header.index,
    address: interfaceAddress(local, header.prefixLength),
    scope: header.scope,
    flags: found.flags ?? header.flags,
    peer: found.address === local ? undefined : found.address,
    broadcast: found.broadcast,
    protocol: found.protocol,
  });
}

/** Filter for {@link listAddresses}. Omitted fields match anything. */
export interface AddressFilter {
  readonly family?: 4 | 6 | undefined;
  /** Interface index. */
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
  return dumpFiltered(socket, addressDump(filter), decodeAddress);
}
