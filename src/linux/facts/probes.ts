import { parseAddress } from "../../core/index.ts";
import { inNewNetns, isKernelError, type KernelObject } from "../kernel/index.ts";
import {
  conntrack,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NETLINK_XFRM,
  NetlinkSocket,
  nftables,
  rtnetlink,
  xfrm,
} from "../kernel/netlink/index.ts";

/** Opens a netlink socket that lasts until the probe ends. */
type OpenSocket = (family: number) => NetlinkSocket;

/** Tests a kernel feature in the current namespace. Returns false or throws KernelError if unsupported. */
export type Probe = (open: OpenSocket) => boolean;

/** Runs a probe in a new namespace. Throws KernelError if the namespace can't be created. */
export function runProbe(probe: Probe): { readonly available: boolean; readonly error?: string } {
  const sockets: NetlinkSocket[] = [];
  const open = (family: number) => {
    const socket = NetlinkSocket.open(family);
    sockets.push(socket);
    return socket;
  };
  try {
    return inNewNetns(() => {
      try {
        return { available: probe(open) };
      } catch (error) {
        // Running out of resources says nothing about the feature.
        if (!isKernelError(error) || ["EMFILE", "ENFILE", "ENOMEM"].includes(error.errnoName)) throw error;
        return { available: false, error: error.message };
      }
    });
  } finally {
    // Closing a netfilter socket waits for an RCU grace period. The descriptor is released even on failure.
    for (const socket of sockets) socket.closeAsync().catch(() => {});
  }
}

/** Creates the nftables tables among `objects`. A section must directly follow its table. */
export function loadTables(open: OpenSocket, objects: readonly KernelObject[]): true {
  const tables = new Set(objects.filter((object) => object.kind === "nft-table"));
  if (tables.size === 0) return true;
  const socket = open(NETLINK_NETFILTER);
  // Number the tables, since those for the host and for sandboxes can have the same name.
  let number = 0;
  for (const { definition, section } of tables) {
    if (section === undefined) number++;
    nftables.commit(socket, nftables.createTable({ ...definition, table: `${definition.table}-${number}` }));
  }
  return true;
}

export function link(kind: rtnetlink.LinkKind, lower?: number): Probe {
  return (open) => {
    open(NETLINK_ROUTE).execute(rtnetlink.createLink({ name: "probe", kind, lower }));
    return true;
  };
}

/** Creates a link on a veth parent. weft can't work without veth anyway. */
export function subInterface(kind: rtnetlink.LinkKind): Probe {
  const index = 1000;
  return (open) => {
    open(NETLINK_ROUTE).execute(rtnetlink.createLink({ name: "parent", kind: { kind: "veth" }, index }));
    return link(kind, index)(open);
  };
}

export function conntrackDump(open: OpenSocket): true {
  conntrack.listFlows(open(NETLINK_NETFILTER));
  return true;
}

/** Creates an ESP state like those used by encrypted overlay networks. */
export function espState(open: OpenSocket): true {
  const [source, destination] = [parseAddress("192.0.2.1"), parseAddress("192.0.2.2")];
  const state = { source, destination, spi: 0x100, reqid: 1, key: new Uint8Array(36) };
  open(NETLINK_XFRM).execute(xfrm.addState(state));
  return true;
}
