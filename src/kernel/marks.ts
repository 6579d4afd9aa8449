/** IFLA_GROUP of every link that weft creates. */
export const linkGroup = 30565;
/** IFLA_GROUP of links that weft is about to delete. The kernel deletes a whole group in the time of one link. */
export const deletionLinkGroup = 30566;

/** Whether weft created the link, even if weft is deleting it. `group` is the link's IFLA_GROUP. */
export function isOwnLink({ group }: { readonly group: number }): boolean {
  return group === linkGroup || group === deletionLinkGroup;
}

/**
 * rtm_protocol of weft's routes and IFA_PROTO of its addresses (Linux 5.18). Numbers above RTPROT_STATIC are free for
 * daemons (include/uapi/linux/rtnetlink.h).
 */
export const protocolNumber = 119;
/** reqid of weft's IPsec states and policies: "weft" in ASCII. Key daemons count theirs up from small numbers. */
export const ipsecReqid = 0x77656674;
/**
 * The UDP source ports of weft's tunnels. Only root can bind a port below 1024, so a host's users cannot pose as its tunnel even
 * while the host has no guard, as after a boot.
 */
export const tunnelSourcePorts = { from: 768, to: 1023 } as const;
/** Name of weft's nftables table in every namespace that needs one. */
export const tableName = "weft";
/** Name of the host's tables that only overlay networks need. */
export const overlayTableName = "weft-overlay";
/** Name of the host's tables that only overlay networks with `enable_icc=false` need. */
export const closedTableName = "weft-closed";
/** Name of the host's table that only overlay networks with the option `lan` need. */
export const lanTableName = "weft-lan";
/** Name of the host's table that only encrypted networks need. */
export const encryptionTableName = "weft-encryption";

/** Name of the link and of the table that only the nodes of a cluster with WireGuard have. */
export const wireguardLink = "weft-wg";
export const wireguardTableName = "weft-wireguard";

/** Name of the host's tables that only networks with a policy need, and those whose flows somebody watches. */
export const policyTableName = "weft-policy";

/** Name of the tables that spread connections over the tasks of services: in sandboxes for VIPs, on the host for ports. */
export const serviceTableName = "weft-services";
/** Name of the host's tables that do the same for ports that are open at one address. */
export const boundTableName = "weft-services-bound";
/** Name of the host's tables that lead its own programs from the VIPs of exposed networks to tasks. */
export const exposedTableName = "weft-exposed";
/** Name of the tables by which a task answers the clients of the routing mesh. */
export const meshTableName = "weft-mesh";
/** Name of the host's table that exists only while another program has taken a published port. */
export const takenPortsTableName = "weft-taken-ports";
/** Name of the host's table that exists only while a container is blocked for filling the conntrack table. */
export const limitTableName = "weft-limit";

/** The beginning of the names of a trace's tables. They change no packet, and the reconciler does not know them. */
export const traceTablePrefix = "weft-trace-";

const ownTables = new Set([
  tableName,
  overlayTableName,
  closedTableName,
  lanTableName,
  encryptionTableName,
  wireguardTableName,
  policyTableName,
  serviceTableName,
  boundTableName,
  exposedTableName,
  meshTableName,
  takenPortsTableName,
  limitTableName,
]);

/** Whether an nftables table with this name is weft's. */
export function isOwnTable(name: string): boolean {
  return ownTables.has(name);
}

/**
 * Sets of weft's tables whose elements block traffic. The elements are deleted after the links that they protect, so
 * that no link is ever without protection.
 */
export const closingSets: ReadonlySet<string> = new Set([
  "ifs",
  "internal",
  "guarded",
  "foreign",
  // Its elements are exceptions from "foreign", so they last as long.
  "routers",
  "encrypted",
  "closed",
]);
/**
 * Bit of the packet mark by which weft's chain tells the chains of other firewalls that weft has judged the packet.
 * weft's own rule in those chains accepts such packets before their catch-all. See {@link AcceptRuleObject}.
 */
export const acceptMark = 0x1000000;
/**
 * Bit of the packet mark for packets that came from a sandbox. It is needed on bridges that also have a port to the
 * physical network, and on closed overlay networks: once a packet has left the bridge, its input interface is the bridge and no longer the port.
 */
export const sandboxMark = 0x2000000;
/** Bit of the packet mark for packets that came from another host of an overlay network, or that go to one. */
export const tunnelMark = 0x4000000;
/** Bit of the packet mark for packets between hosts that IPsec has to encrypt. */
export const encryptedMark = 0x8000000;
/** Bit of the packet mark for frames that only pass an overlay's bridge. With br_netfilter, they look like packets that the host routes. */
export const bridgedMark = 0x10000000;
/** Bit of the packet mark for packets that the policies have allowed. */
export const allowedMark = 0x20000000;
/** The packet mark of what WireGuard has encrypted. */
export const wireguardMark = 0x40000000;
