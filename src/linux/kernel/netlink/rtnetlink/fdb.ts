import { compact, type IpAddress, type MacAddress } from "../../../../core/index.ts";
import {
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_APPEND,
  NLM_F_CREATE,
  NLM_F_REPLACE,
} from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import { NTF_MASTER, NTF_SELF, NUD_NOARP, NUD_PERMANENT, ndmsg, neighborAttributes } from "./neighbor.ts";
import { AF_BRIDGE, RTM_DELNEIGH, RTM_GETNEIGH, RTM_NEWNEIGH } from "./protocol.ts";

/** A forwarding database (FDB) entry on a VXLAN link or bridge. */
export interface FdbEntry {
  /** Interface index of the VXLAN link or bridge port. */
  readonly link: number;
  readonly mac: MacAddress;
  /** Which FDB holds the entry: the VXLAN link's (NTF_SELF) or its bridge's (NTF_MASTER). */
  readonly owner: "self" | "master";
  /** Address of the remote VTEP. */
  readonly destination?: IpAddress | undefined;
  /** VLAN of a bridge entry. */
  readonly vlan?: number | undefined;
  /** Entry state (NUD_*). Defaults to NUD_PERMANENT for VXLAN and NUD_NOARP (static) for bridges. */
  readonly state?: number | undefined;
  /** NTF_* flags, other than NTF_SELF and NTF_MASTER, which are set through `owner`. */
  readonly flags?: number | undefined;
  /** Interface index of the bridge. Only present in replies. */
  readonly master?: number | undefined;
}

const ownerFlags = { self: NTF_SELF, master: NTF_MASTER } as const;

function fdbRequest(call: string, type: number, flags: number, entry: FdbEntry): NetlinkRequest {
  return {
    type,
    flags,
    call,
    object: `fdb entry ${entry.mac}${entry.destination === undefined ? "" : ` to ${entry.destination}`} on link ${entry.link}`,
    body(writer) {
      ndmsg.write(writer, {
        family: AF_BRIDGE,
        link: entry.link,
        state: entry.state ?? defaultState(entry.owner),
        flags: ownerFlags[entry.owner] | (entry.flags ?? 0),
        type: 0,
      });
      neighborAttributes.write(writer, {
        destination: entry.destination,
        mac: entry.mac,
        vlan: entry.vlan,
      });
    },
  };
}

/** On a bridge, static entries use NUD_NOARP; NUD_PERMANENT denotes the bridge's local addresses. */
function defaultState(owner: FdbEntry["owner"]): number {
  return owner === "master" ? NUD_NOARP : NUD_PERMANENT;
}

/** Builds an RTM_NEWNEIGH request that creates or replaces an entry. VXLAN rejects the all-zeros MAC. */
export function replaceFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_NEWNEIGH", RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, entry);
}

/** Builds a request that appends a destination to a VXLAN entry for a multicast or all-zeros MAC. */
export function appendFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_NEWNEIGH", RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_APPEND, entry);
}

/**
 * Builds an RTM_DELNEIGH request. If the entry has several destinations, only the given one is deleted. Fails
 * with ENOENT if the entry doesn't exist.
 */
export function deleteFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_DELNEIGH", RTM_DELNEIGH, 0, entry);
}

/** Decodes an AF_BRIDGE RTM_NEWNEIGH or RTM_DELNEIGH message. Returns undefined for other messages. */
export function decodeFdbEntry(message: NetlinkMessage): FdbEntry | undefined {
  if (message.type !== RTM_NEWNEIGH && message.type !== RTM_DELNEIGH) return undefined;
  const header = ndmsg.read(message.payload);
  if (header.family !== AF_BRIDGE) return undefined;
  const { mac, destination, vlan, master } = neighborAttributes.read(message.payload.subarray(ndmsg.size));
  if (mac === undefined) return undefined;
  return {
    link: header.link,
    mac,
    // The kernel doesn't set NTF_MASTER on the bridge entries it reports, so test NTF_SELF.
    owner: (header.flags & NTF_SELF) !== 0 ? "self" : "master",
    state: header.state,
    flags: header.flags & ~(NTF_SELF | NTF_MASTER),
    ...compact({ destination, vlan, master }),
  };
}

/** Filter for {@link listFdb}. Omitted fields match anything. */
export interface FdbFilter {
  /** Interface index of the VXLAN link or bridge port. */
  readonly link?: number | undefined;
  /** Interface index of the bridge. */
  readonly master?: number | undefined;
}

function fdbDump({ link, master }: FdbFilter): NetlinkRequest {
  return {
    type: RTM_GETNEIGH,
    flags: 0,
    call: "RTM_GETNEIGH",
    object: link === undefined ? "fdb entries" : `fdb entries of link ${link}`,
    body(writer) {
      ndmsg.write(writer, { family: AF_BRIDGE, link: 0, state: 0, flags: 0, type: 0 });
      neighborAttributes.write(writer, { interface: link, master });
    },
  };
}

/** Returns the FDB entries in the socket's namespace. Throws KernelError. */
export function listFdb(socket: NetlinkSocket, filter: FdbFilter = {}): FdbEntry[] {
  const { master } = filter;
  // The kernel also returns the entries that the bridge's ports hold themselves.
  return dumpFiltered(socket, fdbDump(filter), decodeFdbEntry).filter(
    (one) => master === undefined || one.master === master || one.link === master,
  );
}
