import type { KeyObject } from "node:crypto";
import type { InterfaceAddress, IpAddress, MacAddress, Prefix } from "../core/index.ts";
import type { SetElement, SetType, TableDefinition } from "./netlink/nftables/index.ts";

/**
 * The network namespace of an object: {@link hostNetns}, or the absolute path of the bind mount that keeps a sandbox's
 * namespace alive.
 */
export type NetnsRef = string;

/** The namespace that the controller manages as its host. */
export const hostNetns: NetnsRef = "host";

/**
 * A network namespace that a bind mount at `netns` keeps alive. It is a new namespace, or the existing one at `from`.
 */
export interface NetnsObject {
  readonly kind: "netns";
  readonly netns: NetnsRef;
  /**
   * Path of a namespace that a container runtime created, `/proc/PID/ns/net`. It is used only for the first mount,
   * because the process may be gone later.
   */
  readonly from?: string | undefined;
  /**
   * Identity of the namespace at `from` (see lastingNetnsIdentity). Pids are reused, so the path may lead to another
   * namespace by now.
   */
  readonly identity?: string | undefined;
  /** Whether a new namespace belongs to a user namespace of its own. This cannot change later. */
  readonly userNamespace?: boolean | undefined;
}

/**
 * A file that weft writes for a sandbox: hosts, resolv.conf or hostname. It is written in place, because a container
 * may have it bind-mounted.
 */
export interface FileObject {
  readonly kind: "file";
  /** Absolute path. The folder is created with the file, and removed with its last file. */
  readonly path: string;
  readonly content: string;
}

/** The type of a link, with the settings that only this type has. {@link LinkObject} explains `adopted` and `moved`. */
export type LinkSpec =
  | { readonly type: "bridge" }
  | { readonly type: "veth"; readonly peer: VethPeer }
  | { readonly type: "dummy" }
  | { readonly type: "wireguard" }
  | VlanSpec
  | MacvlanSpec
  | IpvlanSpec
  | VxlanSpec
  | { readonly type: "adopted" }
  | { readonly type: "moved"; readonly from: string }
  /**
   * A link that carries weft's mark, but whose settings cannot be read, such as a veth whose other end is in an unknown
   * namespace. Such a link is only found, never wanted.
   */
  | { readonly type: "unknown" };

/** A VLAN sub-interface. `parent` is the name of a link in the host's namespace, here and in the types below. */
export interface VlanSpec {
  readonly type: "vlan";
  readonly parent: string;
  /** VLAN id, 0 to 4094. */
  readonly id: number;
  readonly protocol: "802.1Q" | "802.1ad";
}

/**
 * A link with a MAC address of its own on its parent's wire. The kernel creates it directly in its namespace, which may
 * be another than the parent's.
 */
export interface MacvlanSpec {
  readonly type: "macvlan";
  readonly parent: string;
  readonly mode: MacvlanMode;
}

/**
 * Which macvlans on the same parent a macvlan can reach. With `passthru` it has the parent and the parent's MAC address
 * for itself. weft never creates `source`.
 */
export type MacvlanMode = "bridge" | "private" | "vepa" | "passthru" | "source";

/**
 * A link with its parent's MAC address and IP addresses of its own. The kernel creates it directly in its namespace,
 * which may be another than the parent's. All ipvlans on a parent share one mode and flag: creating one changes the
 * others.
 */
export interface IpvlanSpec {
  readonly type: "ipvlan";
  readonly parent: string;
  readonly mode: "l2" | "l3" | "l3s";
  readonly flag: "bridge" | "private" | "vepa";
}

/**
 * A tunnel to the other hosts of an overlay network, in the host's namespace. It learns no addresses, and sends frames
 * only to addresses that have an {@link FdbObject}.
 */
export interface VxlanSpec {
  readonly type: "vxlan";
  /** VXLAN network identifier, 24 bits. */
  readonly vni: number;
  /** This host's end of the tunnel. All other hosts need addresses of the same family. */
  readonly local: IpAddress;
  /** UDP port of all hosts. */
  readonly port: number;
}

/** The other end of a veth pair. The kernel creates it directly in its namespace, with its final name. */
export interface VethPeer {
  readonly netns: NetnsRef;
  readonly name: string;
  readonly mac?: MacAddress | undefined;
}

/**
 * A link, identified by namespace and name. Links that weft creates carry its group (IFLA_GROUP). Links of two types
 * were created by somebody else:
 *
 * - `adopted`: the link has to exist. weft never changes or deletes it.
 * - `moved`: weft moves the link here from the host's namespace, where it is called `from`, and returns it in the end.
 */
export interface LinkObject {
  readonly kind: "link";
  readonly netns: NetnsRef;
  /** At most 15 bytes (IFNAMSIZ - 1). */
  readonly name: string;
  readonly spec: LinkSpec;
  /** Bytes, for both ends of a veth pair. Absent: the kernel's default. */
  readonly mtu?: number | undefined;
  readonly mac?: MacAddress | undefined;
  /** IFLA_IFALIAS, a description for people. Only for links that are created in the host's namespace. */
  readonly alias?: string | undefined;
  /**
   * Set if a container engine moves the link out of the host's namespace, renames it, and returns it in the end. Of a veth pair
   * it moves the other end. What the engine moves carries no mark of weft's, and weft never changes it.
   */
  readonly handedOver?: true | undefined;
}

/** A sysctl: a value below /proc/sys, such as `net/ipv4/ip_forward`. */
export interface SysctlObject {
  readonly kind: "sysctl";
  readonly netns: NetnsRef;
  /** The path below /proc/sys, with slashes. */
  readonly key: string;
  readonly value: string;
  /** The link that the sysctl belongs to, if any. The sysctl disappears with this link. */
  readonly link?: string | undefined;
  /**
   * Whether the sysctl lets traffic through, as forwarding does. It is then written after all rules exist, and restored
   * before they are deleted.
   */
  readonly opensTraffic?: true | undefined;
}

/** The membership of a link in a bridge. */
export interface PortObject {
  readonly kind: "port";
  readonly netns: NetnsRef;
  readonly link: string;
  readonly master: string;
  /** Whether frames may leave by the port they came in by (IFLA_BRPORT_MODE). */
  readonly hairpin: boolean;
  /** Whether frames are blocked between this port and the other isolated ports of the bridge (IFLA_BRPORT_ISOLATED). */
  readonly isolated: boolean;
  /**
   * Set for the port of a {@link VxlanSpec} link. The bridge sends it only frames to addresses that have an
   * {@link FdbObject}, learns no addresses from it, and answers ARP and neighbour discovery itself.
   */
  readonly tunnel?: true | undefined;
  /** Set for a tunnel that also gets broadcasts, multicasts, and frames to unknown addresses. The bridge then answers nothing itself. */
  readonly floods?: true | undefined;
}

/**
 * An IP address on a link. It is added without duplicate address detection, because weft gives out each address only
 * once.
 */
export interface AddressObject {
  readonly kind: "address";
  readonly netns: NetnsRef;
  readonly link: string;
  readonly address: InterfaceAddress;
}

/** The state of a link that is administratively up. */
export interface UpObject {
  readonly kind: "up";
  readonly netns: NetnsRef;
  readonly link: string;
}

/** The state of a bridge that passes its frames to the rules for IP. It has an effect only while the module br_netfilter is loaded. */
export interface BridgeNetfilterObject {
  readonly kind: "bridge-netfilter";
  readonly netns: NetnsRef;
  readonly link: string;
}

/** A unicast route in the main table. It carries weft's protocol number. */
export interface RouteObject {
  readonly kind: "route";
  readonly netns: NetnsRef;
  readonly destination: Prefix;
  /** RTA_PRIORITY. For IPv4, 0 is the kernel's default. For IPv6, the kernel turns 0 into 1024. */
  readonly metric: number;
  readonly gateway?: IpAddress | undefined;
  /** The outgoing link. */
  readonly link: string;
}

/**
 * The entry of a remote MAC address in a forwarding table (FDB). Each remote address needs two: one leads from the
 * bridge to the VXLAN link, and one from there to the remote host. On a bridge with a {@link BridgeNetfilterObject}, the port of a
 * sandbox can have an entry too.
 */
export interface FdbObject {
  readonly kind: "fdb";
  readonly netns: NetnsRef;
  /** The VXLAN link, or the port of a sandbox. */
  readonly link: string;
  readonly mac: MacAddress;
  /**
   * Address of the remote host, for an entry in the VXLAN link's own table. Absent for an entry in the table of the
   * link's bridge.
   */
  readonly destination?: IpAddress | undefined;
}

/** A VXLAN link has an {@link FdbObject} with this address for each host that gets a copy of the frames without an entry (bridge(8)). */
export const floodMac = "00:00:00:00:00:00" as MacAddress; // parseMac() refuses it, because no interface can have it

/**
 * The permanent MAC address of a neighbour on a link that weft created. It carries weft's protocol number.
 *
 * The kernel deletes the neighbours of a link that goes down or changes its own MAC address. So a bridge with neighbours
 * needs a MAC address in its {@link LinkObject}: otherwise it takes those of its ports.
 */
export interface NeighbourObject {
  readonly kind: "neighbour";
  readonly netns: NetnsRef;
  readonly link: string;
  readonly address: IpAddress;
  readonly mac: MacAddress;
}

/**
 * An IPsec security association between two hosts: ESP in transport mode for one direction, with AES-GCM and extended
 * sequence numbers. Both hosts need it. Destination and SPI identify it, and it never changes.
 */
export interface IpsecStateObject {
  readonly kind: "ipsec-state";
  readonly netns: NetnsRef;
  readonly source: IpAddress;
  readonly destination: IpAddress;
  /** Security parameters index, from 256 to 2^32 - 1. */
  readonly spi: number;
  /** 36 bytes: the key of AES-256, and 4 bytes of salt. A KeyObject does not show them in logs, errors or JSON. */
  readonly key: KeyObject;
  /**
   * Set on the host that sends with the state. A new state counts its packets from 1 again, and the other host drops
   * them as replayed. So when somebody has deleted the state, the reconciler does not create it again, but reports it as
   * missing. Its owner then has to want a state with an SPI that the two hosts never used before.
   */
  readonly sends?: true | undefined;
}

/**
 * Makes the host send UDP packets to another host only by one {@link IpsecStateObject}. Without the state, the packets
 * are dropped. To change the state without losing packets, change the policy.
 */
export interface IpsecPolicyObject {
  readonly kind: "ipsec-policy";
  readonly netns: NetnsRef;
  readonly source: IpAddress;
  readonly destination: IpAddress;
  /** Destination port. */
  readonly port: number;
  /** Bits of the packet mark. The policy is only for packets that have all of them. */
  readonly mark: number;
  /** The state's SPI. */
  readonly spi: number;
}

/** The settings of a WireGuard link. Its encrypted packets carry {@link wireguardMark}. */
export interface WireguardDeviceObject {
  readonly kind: "wireguard-device";
  readonly netns: NetnsRef;
  readonly link: string;
  /** The UDP port on all addresses of the host. */
  readonly port: number;
  /** 32 bytes in base64, as all of WireGuard's keys here. */
  readonly publicKey: string;
  /** Absent in an object that was found: the public key stands for it. A KeyObject shows nothing in logs, errors or JSON. */
  readonly privateKey?: KeyObject | undefined;
}

/** A machine that may exchange packets with a WireGuard link. The link sends it a keepalive whenever it has sent nothing for 25 s. */
export interface WireguardPeerObject {
  readonly kind: "wireguard-peer";
  readonly netns: NetnsRef;
  readonly link: string;
  readonly publicKey: string;
  /**
   * Where to look for the peer. The kernel then follows the source of the peer's packets, and a repair must not undo that. So an object that
   * was found has no `search`, and weft writes the endpoint only for a new peer, or when the plan changes it. Another `attempt` writes the same one again.
   */
  readonly search?:
    | {
        readonly endpoint: { readonly address: IpAddress; readonly port: number } | undefined;
        readonly attempt: number;
      }
    | undefined;
}

/**
 * One of a peer's allowed IPs: the link sends packets for these addresses to the peer, and takes packets from them only from the peer.
 * A change to another peer is one step.
 */
export interface WireguardRouteObject {
  readonly kind: "wireguard-route";
  readonly netns: NetnsRef;
  readonly link: string;
  readonly prefix: Prefix;
  /** The peer's public key. */
  readonly peer: string;
}

/** Families of nftables tables that see the packets which the host forwards. */
export type ForwardFamily = "inet" | "ip" | "ip6";
/** Families of nftables tables that weft creates. */
export type NftFamily = ForwardFamily | "bridge" | "netdev";

/** Whether tables of this family see forwarded packets. */
export function isForwardFamily(family: string): family is ForwardFamily {
  return family === "inet" || family === "ip" || family === "ip6";
}

/** Whether weft creates tables of this family. */
export function isNftFamily(family: string): family is NftFamily {
  return family === "bridge" || family === "netdev" || isForwardFamily(family);
}

/**
 * An nftables table with everything constant in it: chains, rules, and the declarations of sets and maps. The elements
 * of its sets are objects of their own. A change of the definition replaces the table in one transaction.
 */
export interface NftTableObject {
  readonly kind: "nft-table";
  readonly netns: NetnsRef;
  readonly definition: TableDefinition & { readonly family: NftFamily };
}

/** One element of a set, map or verdict map. */
export interface NftElementObject {
  readonly kind: "nft-element";
  readonly netns: NetnsRef;
  readonly family: NftFamily;
  readonly table: string;
  readonly set: string;
  /** The set's type, which is needed to encode the element. The table's definition has the same. */
  readonly type: SetType;
  readonly element: SetElement;
}

/**
 * weft's one rule in a chain of another firewall. It accepts packets that carry {@link acceptMark}, because a drop in
 * that chain cannot be overruled from another table. It stands just before the firewall's catch-all, which is a policy or
 * a rule without conditions. So the firewall's specific rules also hold for weft's packets.
 *
 * The rule is recognised by its expressions, because programs that save and restore rules keep nothing else of it.
 * iptables and ip6tables print it as `-m mark --mark 0x1000000/0x1000000 -j ACCEPT`.
 */
export interface AcceptRuleObject {
  readonly kind: "accept-rule";
  readonly netns: NetnsRef;
  readonly family: ForwardFamily;
  readonly table: string;
  /** A base chain on the forward hook, or a chain that one of them calls. */
  readonly chain: string;
  /** Only in a rule that was found: it stands elsewhere in the chain, or more than once. */
  readonly misplaced?: true;
}

/** Any object that a plan can contain and that a {@link Kernel} can read and write. */
export type KernelObject =
  | NetnsObject
  | FileObject
  | LinkObject
  | SysctlObject
  | PortObject
  | AddressObject
  | UpObject
  | BridgeNetfilterObject
  | RouteObject
  | FdbObject
  | NeighbourObject
  | IpsecStateObject
  | IpsecPolicyObject
  | WireguardDeviceObject
  | WireguardPeerObject
  | WireguardRouteObject
  | NftTableObject
  | NftElementObject
  | AcceptRuleObject;

/** The kind of a {@link KernelObject}. */
export type ObjectKind = KernelObject["kind"];

/** Returns a function that makes elements of the sets of one of the host's tables. */
export function elementOf<Name extends string>(
  table: string,
  sets: Readonly<Record<Name, SetType>>,
  family: "inet" | "bridge" = "inet",
): (
  name: Name,
  key: readonly string[] | SetElement["key"],
  more?: Omit<SetElement, "key">,
) => NftElementObject {
  return (set, key, more = {}) => ({
    kind: "nft-element",
    netns: hostNetns,
    family,
    table,
    set,
    type: sets[set],
    element: { key, ...more },
  });
}
