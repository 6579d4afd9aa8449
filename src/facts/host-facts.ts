import type { Family, InterfaceAddress, IpAddress } from "../core/index.ts";
import type {
  AddressGuard,
  AddressProbe,
  ConnectedSocket,
  HeldAddress,
  NftElementObject,
} from "../kernel/index.ts";
import type { conntrack, nftables } from "../kernel/netlink/index.ts";
import type { Feature, FeatureName } from "./features.ts";
import type { ForeignChain } from "./foreign-chains.ts";
import type { HostAddress } from "./host-addresses.ts";
import type { HostLink, WireLink } from "./host-link.ts";
import type { HostChange } from "./host-watch.ts";
import type { Platform } from "./platform.ts";
import type { HostRoute, HostSubnet } from "./route-follower.ts";
import type { SandboxLink, SandboxPort } from "./sandbox-links.ts";
import type { WayOut } from "./way-out.ts";

/**
 * Facts about the host, read on demand. What weft needs of them later is written to records. Plans read the records,
 * never the host.
 */
export interface HostFacts {
  /** Whether iptables-legacy has tables in use. nftables does not show them. */
  usesLegacyIptables(): boolean;
  /**
   * Returns the kind of the link `name`: IFLA_INFO_KIND, or "device" for a link without one. Undefined if there is no
   * such link.
   */
  linkKind(name: string): string | undefined;
  /** Returns the link `name`, or undefined if there is none. */
  link(name: string): HostLink | undefined;
  /** Like {@link link}, with what matters when frames of sandboxes leave by the link. Throws KernelError. */
  wireLink(name: string): WireLink | undefined;
  /** Returns the Ethernet links of hardware that are up. Each of them could be the parent of a network. */
  hardwareLinks(): readonly string[];
  /** Returns the platform of this virtual machine, if its network is known to check the sender of each frame. */
  platform(): Platform | undefined;
  /**
   * Returns the given addresses that are in use on the link, or about to be taken, by the host or by another
   * machine. Returns none if the link does not exist or is no Ethernet link. Does not wait if the link is down or has
   * no carrier. Rejects with ABORTED and KernelError.
   */
  heldAddresses(link: string, probe: AddressProbe): Promise<readonly HeldAddress[]>;
  /**
   * Guards addresses that {@link heldAddresses} found free, until a sandbox's interface has them. The caller has to end
   * the guard. Throws KernelError.
   */
  guardAddresses(link: string, probe: Pick<AddressProbe, "addresses" | "ours">): AddressGuard;
  /**
   * Returns the links in the host's namespace that are built on the link `name`: VLAN sub-interfaces, macvlans,
   * ipvlans.
   */
  linksOn(name: string): readonly HostLink[];
  /**
   * Returns the subnets that are directly on a link of the host, except weft's own links. A network with such a subnet
   * would cut the host off from it.
   */
  hostSubnets(): readonly HostSubnet[];
  /** Returns the routes of all tables, except those to weft's own networks and a router's routes of the Internet. */
  hostRoutes(): readonly HostRoute[];
  /**
   * Returns the host's bridges that have a port and are not weft's. A bridge without ports may belong to another
   * container engine.
   */
  bridgesInUse(): readonly string[];
  /** Returns the bridges that have a physical port or the host's default route, and are not weft's. Throws KernelError. */
  uplinkBridges(): readonly string[];
  /**
   * Returns the ports of the host's bridge `bridge` that weft did not create, sorted. Returns none if there is no such
   * bridge.
   */
  underlayPorts(bridge: string): readonly string[];
  /**
   * Returns all links of the host, weft's too, that have no IPv6 because their MTU is below {@link leastMtu}. Sorted.
   */
  smallLinks(): readonly string[];
  /**
   * Returns the addresses of the host's link `link`, without IPv6 link-local ones. Returns none if there is no such
   * link.
   */
  addressesOn(link: string): readonly InterfaceAddress[];
  /** Returns the addresses of all links of the host, weft's too. */
  hostAddresses(): readonly HostAddress[];
  /** Returns how packets of the host leave for the Internet, or undefined if there is no way. Throws KernelError. */
  wayOut(family: Family): WayOut | undefined;
  /** Returns the link by which the host sends to an address, by all its rules and tables. Undefined if it has no route. Throws KernelError. */
  linkTo(address: IpAddress): string | undefined;
  /** Returns the links that have an IPv4 address and are down, without weft's own. Throws KernelError. */
  downLinks(): readonly string[];
  /**
   * Describes the programs and VXLAN links that have a UDP port of the host, except weft's own tunnels: `the VXLAN link vx0`.
   * Throws KernelError.
   */
  udpPortUsers(port: number): readonly string[];
  /** Returns how full the kernel's tables are that can stop all traffic when they are full. */
  kernelTables(): readonly KernelTable[];
  /** Returns the links that have an IPv6 default route from a router advertisement. */
  linksWithAdvertisedRoute(): readonly string[];
  /** Returns the chains of other programs that filter the packets which this host forwards. */
  foreignForwardChains(): readonly ForeignChain[];
  /**
   * Returns an identity of the namespace at `path` that no other namespace has, not even after a reboot. Throws
   * KernelError if there is no namespace.
   */
  netnsIdentity(path: string): string;
  /** Returns the links that are up in the namespace at `path`, or undefined if there is no namespace. Throws KernelError. */
  sandboxLinks(path: string): readonly SandboxLink[] | undefined;
  /** Returns the ports on the host's bridge `bridge` that lead into the namespace at `path`. Throws KernelError. */
  portsInto(path: string, bridge: string): readonly SandboxPort[];
  /** Returns the open TCP connections in the namespace at `path`. Throws KernelError. */
  connectedSockets(path: string): readonly ConnectedSocket[];
  /** Returns conntrack entries of the namespace at `path`, by default the host's. Rejects with KernelError. */
  trackedFlows(selection: conntrack.FlowSelection, path?: string): Promise<readonly conntrack.Flow[]>;
  /** Returns the elements in the host's set that `member` belongs to. Returns none if there is no such set. Throws KernelError. */
  elementsBeside(member: NftElementObject): readonly nftables.SetElement[];
  /** Whether the namespace at `path` belongs to another user namespace than the host's. Throws KernelError. */
  hasOwnUserNamespace(path: string): boolean;
  /**
   * Returns the value of a sysctl, such as `net/ipv4/ip_forward`, or undefined if this kernel does not have it.
   * `netnsPath` is the path of another namespace than the host's. Throws KernelError if there is no namespace.
   */
  sysctl(key: string, netnsPath?: string): string | undefined;
  /** Returns the links, except lo and weft's own, whose sysctl `net/ipvN/conf/LINK/KEY` is not 0. Sorted. */
  linksWith(family: Family, key: "forwarding" | "force_forwarding"): readonly string[];
  /**
   * Returns the links, except weft's own, that have an IPv4 address and whose `forwarding` is off. The host forwards no IPv4 packet
   * that arrives there. Throws KernelError.
   */
  linksWithoutForwarding(): readonly string[];
  /**
   * Returns the text of the host's resolv.conf, or an empty text if there is none. If that file names systemd-resolved's stub, this returns
   * the file with the servers behind the stub. A sandbox with `hostNetns` keeps the stub, which also knows the names of exposed networks.
   */
  resolvConf(sandbox?: { readonly hostNetns: boolean }): string;
  /** Calls `listener` whenever a result of {@link resolvConf} changes, until the returned function is called. */
  followResolvConf(listener: () => void): () => void;
  /**
   * Calls `listener` whenever another program changes the host, until the returned function is called. Throws
   * KernelError.
   */
  followHost(listener: (change: HostChange) => void): () => unknown;
  /** Finds out which of the features that weft uses this kernel has. */
  features(): readonly Feature[];
  /**
   * Returns the feature `name` if this kernel lacks it, so that a message can name its module. Returns undefined if the
   * kernel has it.
   */
  missingFeature(name: FeatureName): Feature | undefined;
  /** Closes the sockets. */
  close(): void;
}

/** A table of the kernel with a limited number of entries. */
export interface KernelTable {
  readonly holds: "connections" | "IPv4 neighbours" | "IPv6 neighbours";
  readonly used: number;
  readonly limit: number;
  /** The sysctl that sets the limit. */
  readonly sysctl: string;
}

/** Whether the host now forwards packets of the family. */
export function isForwarding(facts: Pick<HostFacts, "sysctl">, family: Family): boolean {
  const value = facts.sysctl(family === 4 ? "net/ipv4/ip_forward" : "net/ipv6/conf/all/forwarding");
  return value !== undefined && value !== "0";
}
