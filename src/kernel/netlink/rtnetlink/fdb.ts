import { compact, type IpAddress, type MacAddress } from "../../../core/index.ts";
import {
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_APPEND,
  NLM_F_CREATE,
  NLM_F_REPLACE,
} from "../message.ts";
import type { NetlinkSocket } from "../socket.ts";
import { dumpFiltered } from "./filtered-dump.ts";
import { NTF_MASTER, NTF_SELF, NUD_NOARP, NUD_PERMANENT, ndmsg, neighbourAttributes } from "./neighbour.ts";
import { AF_BRIDGE, RTM_DELNEIGH, RTM_GETNEIGH, RTM_NEWNEIGH } from "./protocol.ts";

/** An entry in the forwarding table (FDB) of a VXLAN link or of a bridge. */
export interface FdbEntry {
  /** Index of the VXLAN link or of the bridge port. */
  readonly link: number;
  readonly mac: MacAddress;
  /**
   * The table that holds the entry: `self` is the link's own (NTF_SELF, for VXLAN), `master` is its bridge's
   * (NTF_MASTER).
   */
  readonly owner: "self" | "master";
  /** Address of the VTEP to which frames are sent. */
  readonly destination?: IpAddress | undefined;
  /** UDP port of the VTEP; the link's port when absent. */
  readonly port?: number | undefined;
  /** VNI at the destination; the link's VNI when absent. */
  readonly vni?: number | undefined;
  readonly sourceVni?: number | undefined;
  /** Index of the underlay link on which frames are sent; the VXLAN link's own underlay link when absent. */
  readonly via?: number | undefined;
  /** VLAN of a bridge entry. */
  readonly vlan?: number | undefined;
  /** NUD_*. When absent in a request: NUD_PERMANENT for a VXLAN link, NUD_NOARP (a static entry) for a bridge. */
  readonly state?: number | undefined;
  /** NTF_* except NTF_SELF and NTF_MASTER. */
  readonly flags?: number | undefined;
  /** Index of the bridge. Only in answers. */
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
      neighbourAttributes.write(writer, {
        destination: entry.destination,
        mac: entry.mac,
        vlan: entry.vlan,
        port: entry.port,
        vni: entry.vni,
        sourceVni: entry.sourceVni,
        interface: entry.via,
      });
    },
  };
}

/** In a bridge, NUD_PERMANENT marks an address of the bridge itself. NUD_NOARP makes a static entry. */
function defaultState(owner: FdbEntry["owner"]): number {
  return owner === "master" ? NUD_NOARP : NUD_PERMANENT;
}

/**
 * Builds the RTM_NEWNEIGH request that creates an entry or changes its destination. A VXLAN link refuses it for
 * its default entry, whose MAC address is all zeros.
 */
export function replaceFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_NEWNEIGH", RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, entry);
}

/** Builds the request that adds a destination to a VXLAN link's entry for a multicast address, or for the address of all zeros. */
export function appendFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_NEWNEIGH", RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_APPEND, entry);
}

/**
 * Builds the RTM_DELNEIGH request. If the entry has several destinations, only the given one is deleted. Fails with
 * ENOENT when the entry does not exist.
 */
export function deleteFdbEntry(entry: FdbEntry): NetlinkRequest {
  return fdbRequest("RTM_DELNEIGH", RTM_DELNEIGH, 0, entry);
}

/** Decodes RTM_NEWNEIGH or RTM_DELNEIGH of AF_BRIDGE; returns undefined for other messages. */
export function decodeFdbEntry(message: NetlinkMessage): FdbEntry | undefined {
  if (message.type !== RTM_NEWNEIGH && message.type !== RTM_DELNEIGH) return undefined;
  const header = ndmsg.read(message.payload);
  if (header.family !== AF_BRIDGE) return undefined;
  const {
    mac,
    interface: via,
    protocol: _protocol,
    ...rest
  } = neighbourAttributes.read(message.payload.subarray(ndmsg.size));
  if (mac === undefined) return undefined;
  return {
    ...rest,
    link: header.link,
    mac,
    // A bridge sets neither flag on the entries of its own table.
    owner: (header.flags & NTF_SELF) !== 0 ? "self" : "master",
    state: header.state,
    flags: header.flags & ~(NTF_SELF | NTF_MASTER),
    ...compact({ via }),
  };
}

/** Selects the entries that {@link listFdb} returns. An absent member matches everything. */
export interface FdbFilter {
  /** Index of the VXLAN link or of the bridge port. */
  readonly link?: number | undefined;
  /** Index of the bridge. */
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
      neighbourAttributes.write(writer, { interface: link, master });
    },
  };
}

/** Returns the forwarding entries in the socket's namespace. Throws KernelError. */
export function listFdb(socket: NetlinkSocket, filter: FdbFilter = {}): FdbEntry[] {
  const { link, master } = filter;
  return dumpFiltered(socket, {
    narrow: fdbDump(filter),
    wide: fdbDump({}),
    decode: decodeFdbEntry,
    wanted: (one) =>
      (link === undefined || one.link === link) &&
      (master === undefined || one.master === master || one.link === master),
  });
}
