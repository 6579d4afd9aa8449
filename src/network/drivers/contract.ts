import type {
  Family,
  Id,
  InterfaceAddress,
  IpAddress,
  MacAddress,
  Prefix,
  WeftError,
} from "../../core/index.ts";
import type { KernelError, NetnsRef } from "../../linux/kernel/index.ts";
import type { Wanted } from "../../linux/reconciler/index.ts";
import type { PortProtocol, PortSpec, PublishedPort } from "../ports/index.ts";
import type { ParentUser } from "./parent/parent.ts";
import type { DriverState, JoinResult, RemoteEndpoint, TableEntry } from "./results.ts";

/** Driver options, keyed by full name, such as `com.docker.network.bridge.name`. */
export type DriverOptions = Readonly<Record<string, string>>;

/** What a driver supports and what it needs from weft. @experimental */
export interface DriverCapabilities {
  /** Whether the driver's networks are local to one host or span the cluster. */
  readonly scope: "local" | "global";
  /** Whether weft allocates addresses for the driver's networks. False for `host` and `null`. */
  readonly needsAddresses: boolean;
  /** True if the driver supports only one network. */
  readonly single: boolean;
  /** Whether sandboxes get service discovery through the embedded DNS resolver at 127.0.0.11. */
  readonly names: boolean;
  /** Set if the host routes the networks' traffic, which weft then allows through other host firewalls. */
  readonly forwards?: true;
  /** True if endpoints use the host's network namespace. */
  readonly hostNetns: boolean;
  /**
   * True if the driver's methods modify the host directly instead of returning plans. weft records each call
   * in advance, so that it can undo a call that was interrupted by a crash.
   */
  readonly imperative: boolean;
}

/** A network's address pool, with its reserved gateway and auxiliary addresses. @experimental */
export interface DriverPool {
  readonly family: Family;
  /** The IPAM address space that the pool belongs to. */
  readonly addressSpace?: string;
  readonly pool: Prefix;
  readonly gateway?: InterfaceAddress | undefined;
  readonly auxAddresses: Readonly<Record<string, InterfaceAddress>>;
}

/** A network, as drivers see it. @experimental */
export interface DriverNetwork {
  readonly id: Id;
  readonly name: string;
  readonly options: DriverOptions;
  readonly internal: boolean;
  readonly ipv4: boolean;
  readonly ipv6: boolean;
  readonly pools: readonly DriverPool[];
  /** Set while this host is attached to the network for the routing mesh. */
  readonly isMeshed?: true;
  /** Driver state returned by {@link Driver.createNetwork} and stored in the network record. */
  readonly driverState: DriverState;
}

/** An endpoint, as drivers see it. @experimental */
export interface DriverEndpoint {
  readonly id: Id;
  readonly name: string;
  readonly options: DriverOptions;
  readonly addresses: readonly InterfaceAddress[];
  readonly macAddress?: MacAddress | undefined;
  /**
   * The sandbox's published ports, as the user specified them. Only imperative drivers need these; for other
   * drivers, weft publishes ports through {@link Driver.ports}.
   */
  readonly ports?: readonly PortSpec[] | undefined;
}

/**
 * Addresses that the driver assigned to an endpoint. It may only fill in those weft left unset.
 * @experimental
 */
export interface EndpointResult {
  readonly addresses?: readonly InterfaceAddress[];
  readonly macAddress?: MacAddress;
}

/** A node, as reported to a multi-host driver. @experimental */
export interface ClusterHost {
  /** The host's data path address for multi-host networks. */
  readonly address: IpAddress;
  /** True for this host. */
  readonly isSelf: boolean;
}

/** The sandbox that an endpoint joins, and the endpoint's interface in it. @experimental */
export interface DriverJoin {
  readonly sandboxId: Id;
  readonly netns: NetnsRef;
  /** The name of the interface in the sandbox. */
  readonly ifname: string;
  /** True if the sandbox has published ports. */
  readonly publishes: boolean;
}

/** A published port as seen at the sandbox's own IP address, without NAT. @experimental */
export interface OpenPort {
  readonly address: IpAddress;
  readonly protocol: PortProtocol;
  readonly port: number;
}

/** How a network publishes ports, per address family. @experimental */
export interface Publishing {
  /**
   * - `nat`: weft reserves a host port and forwards it to the sandbox.
   * - `routed`: the port is opened on the sandbox's address, and no host port is used.
   * - `none`: nothing is published.
   */
  readonly mode: Readonly<Record<Family, "nat" | "routed" | "none">>;
  /** Host address to bind when a published port doesn't specify one. Defaults to all addresses. */
  readonly hostAddress?: IpAddress | undefined;
}

/** The ports that a sandbox publishes through one endpoint. @experimental */
export interface EndpointPorts {
  /** Host ports that are DNATed to the endpoint's addresses. */
  readonly translated: readonly PublishedPort[];
  /** Ports opened directly on the endpoint's addresses. */
  readonly open: readonly OpenPort[];
}

/** A network's attachment to a physical segment shared with machines that weft doesn't manage. */
export interface Underlay {
  /**
   * The host link that connects to the segment: a macvlan or ipvlan parent (possibly a VLAN subinterface), or
   * a bridge with a host interface attached.
   */
  readonly link: string;
  /** If `link` is a bridge, the host interface attached to it. */
  readonly port?: string | undefined;
  /** The largest packet that a sandbox can send, in bytes. */
  readonly mtu: number;
  /** Set for routed links such as ipvlan L3, where sandboxes don't use ARP or neighbor discovery. */
  readonly routed?: true | undefined;
  /** Set if sandboxes share the link's MAC address, as with ipvlan, instead of having their own. */
  readonly sharesMac?: true | undefined;
  /**
   * When the link must be in promiscuous mode. A bridge port always needs it, while a passthru macvlan parent
   * needs it only when a sandbox is attached. Defaults to never.
   */
  readonly promiscuous?: "always" | "while joined" | undefined;
}

/** Addresses that the host itself will have on a physical segment. */
export interface HostAddresses {
  /** The link on which to probe for address conflicts. */
  readonly link: string;
  readonly addresses: readonly IpAddress[];
}

/** Driver requirements that affect address allocation for a network. @experimental */
export interface AddressingNeeds {
  /** Address families that get no gateway address unless the user specifies one. */
  readonly skipGateway: readonly Family[];
  /** Forces the network to be internal, regardless of what the user requested. */
  readonly internal?: true;
}

/**
 * A network driver: the methods of Docker's plugin protocol
 * (https://docs.docker.com/engine/extend/plugins_network/) plus pure planning functions.
 *
 * A native driver's methods only validate and return results, whereas a plugin's methods modify the host.
 * Results are stored in the records. {@link planNetwork} and {@link planEndpoint} depend only on records, so
 * they produce the same plans after a restart.
 * @experimental
 */
export interface Driver extends DriverChanges {
  readonly name: string;
  readonly capabilities: DriverCapabilities;
  /**
   * Set if networks can attach to a physical segment. Enables the `weft.conflict_probe` option, which checks
   * that an address is unused on the segment before assigning it to a sandbox.
   */
  readonly underlay?: DriverUnderlay | undefined;
  /** Set if weft handles port publishing for the driver's networks. */
  readonly ports?: DriverPorts | undefined;
  /** Set if all sandbox traffic crosses a host bridge. Required for network policies. */
  readonly bridging?: DriverBridging | undefined;
  /** Set if weft connects the driver's networks across cluster hosts. @internal */
  readonly cluster?: DriverCluster | undefined;
  /** Set if the driver shares tables between hosts over gossip. */
  readonly tables?: DriverTables | undefined;
  /**
   * Queries an out-of-process driver for its scope, overriding the one in {@link capabilities}. Throws
   * PLUGIN_UNREACHABLE.
   */
  queryScope?(): Promise<DriverCapabilities["scope"]>;
  /**
   * Connects to an out-of-process driver. Called before a network is created. Throws DRIVER_NOT_FOUND or
   * PLUGIN_UNREACHABLE.
   */
  activate?(): Promise<void>;
  /** Validates network options before anything is allocated. Throws INVALID_OPTION or UNKNOWN_OPTION. */
  checkNetwork(
    network: Omit<DriverNetwork, "pools" | "driverState" | "id">,
  ): AddressingNeeds | Promise<AddressingNeeds>;
  /**
   * Re-reads the host facts in the network's driver state, such as link MTUs. Returns the new state, which
   * makes weft replan the network and its endpoints, or undefined if nothing changed.
   *
   * Called at startup, when the host's links change, and before reporting drift, so it must be fast.
   */
  refreshState?(network: DriverNetwork): DriverState | undefined;
  /** Returns the maximum number of endpoints on the network. Unlimited by default. */
  endpointLimit?(network: DriverNetwork): number | undefined;
  /**
   * Returns true if weft should not generate MAC addresses, because endpoints inherit the parent's MAC or the
   * driver returns one from {@link createEndpoint}.
   */
  assignsMac?(network: DriverNetwork): boolean;
  /**
   * Inspects the host to explain why the kernel failed to create an endpoint's link. Returns undefined to
   * keep the original kernel error.
   */
  explainError?(network: DriverNetwork, endpoint: DriverEndpoint, error: KernelError): WeftError | undefined;
  /** Returns driver-specific endpoint details for inspect output. */
  endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint): Promise<Readonly<Record<string, unknown>>>;
  /** Returns the desired host objects for a network. Must be pure. */
  planNetwork(network: DriverNetwork): readonly Wanted[];
  /** Returns the desired host objects for an endpoint that has joined a sandbox. Must be pure. */
  planEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    join: DriverJoin,
    result: JoinResult,
  ): readonly Wanted[];
}

/** The methods in which an imperative driver modifies the host. Never called in a dry run. */
export interface DriverChanges {
  /**
   * Allocates cluster-wide resources that must be unique among `others`, such as a VNI, and returns options
   * to apply on every host. Called only on the leader, for `global` scope. Before its first allocation, a new
   * leader replays this call for existing networks with their allocated options.
   */
  allocateNetwork?(
    network: Omit<DriverNetwork, "driverState">,
    others: readonly Omit<DriverNetwork, "driverState">[],
  ): Promise<DriverOptions>;
  /** Undoes {@link allocateNetwork}, even if that call failed. May be repeated after a leader crash. */
  freeNetwork?(network: Id): Promise<void>;
  /**
   * Creates a network, leaving nothing behind on failure. `others` lists the driver's existing networks. If
   * the driver sets `forwards`, the list also includes the networks of all other forwarding drivers.
   */
  createNetwork(
    network: Omit<DriverNetwork, "driverState">,
    others: readonly DriverNetwork[],
    signal?: AbortSignal,
  ): Promise<DriverState>;
  deleteNetwork(network: DriverNetwork): Promise<void>;
  createEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    signal?: AbortSignal,
  ): Promise<EndpointResult>;
  deleteEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  join(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    sandbox: Pick<DriverJoin, "sandboxId" | "netns">,
    signal?: AbortSignal,
  ): Promise<JoinResult>;
  leave(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  /**
   * Tells an imperative driver that the endpoint has become its sandbox's default gateway. Undone by
   * `revokeExternalConnectivity`. After a crash, a revoke may arrive without a matching program call.
   */
  programExternalConnectivity(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  revokeExternalConnectivity(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  /** Passes the cluster's host list to the driver. Called repeatedly; retried on PLUGIN_UNREACHABLE. */
  discover?(hosts: readonly ClusterHost[]): Promise<void>;
}

/**
 * Implemented by drivers whose networks can attach to a physical segment. All methods are pure.
 * @experimental
 */
export interface DriverUnderlay {
  /** Returns the network's attachment to a physical segment, if any. */
  of(network: DriverNetwork): Underlay | undefined;
  /** Returns the network's parent interface, if any, and how it is used. */
  parentUse?(network: DriverNetwork): Omit<ParentUser, "network"> | undefined;
  /** Returns the addresses that the host will have on the segment once the network exists. */
  hostAddresses?(network: DriverNetwork): HostAddresses | undefined;
}

/** Implemented by drivers that let weft handle port publishing. All methods are pure. @experimental */
export interface DriverPorts {
  publishing(network: DriverNetwork): Publishing;
  /** Plans the objects for an endpoint's published ports. */
  plan(network: DriverNetwork, publication: EndpointPorts): readonly Wanted[];
}

/** Implemented by drivers whose networks are Linux bridges. All methods are pure. */
export interface DriverBridging {
  /** Returns the network's bridge name and, for overlays, this node's MAC address. */
  bridgeOf(network: DriverNetwork): { readonly name: string; readonly nodeMac?: MacAddress | undefined };
  /** Returns the name of an endpoint's port on the bridge. */
  portOf(endpoint: Id): string;
}

/** Implemented by drivers whose networks weft connects across cluster hosts. */
export interface DriverCluster {
  /**
   * Plans the objects needed to reach an endpoint on another host. They exist only while this host has a
   * local endpoint on the network. Must be pure.
   */
  planRemoteEndpoint(network: DriverNetwork, remote: RemoteEndpoint): readonly Wanted[];
  /** Whether the network's sandboxes are isolated from each other, including name resolution. */
  isClosed(network: Pick<DriverNetwork, "options">): boolean;
  /**
   * Attaches this host to a multi-host network so that it can forward routing mesh traffic. Returns the
   * host's addresses on the network. Undo with {@link leaveMesh}, even if this call fails.
   */
  enterMesh(network: DriverNetwork): Promise<readonly InterfaceAddress[]>;
  leaveMesh(network: DriverNetwork): void;
  /** Plans the host's attachment to a network, using the {@link enterMesh} addresses. Must be pure. */
  planMesh(network: DriverNetwork, hostAddresses: readonly InterfaceAddress[]): readonly Wanted[];
  /**
   * Plans one part of the host-wide state shared by all of the driver's networks. Called at startup and
   * whenever {@link Controller.planHost} signals a change.
   */
  planHost(part: HostPart): readonly Wanted[];
}

/**
 * Implemented by drivers that share tables over gossip. Entries are replicated to every host with an endpoint
 * on the network. Both methods are pure, so their results are reconciled like any other plan.
 * @experimental
 */
export interface DriverTables {
  /** Returns the entries to publish while an endpoint is joined. Endpoints may share an entry. */
  entriesOf(network: DriverNetwork, endpoint: DriverEndpoint): readonly TableEntry[];
  /**
   * Plans the local objects for a remote host's entry. weft has verified that `host` belongs to the node that
   * published the entry. That node may be malicious, so the driver must still validate the contents.
   */
  planEntry(network: DriverNetwork, entry: TableEntry, host: IpAddress): readonly Wanted[];
}

/**
 * The parts of a driver's host-wide state: firewall rules against external hosts, WireGuard, ports and keys.
 * Each is applied separately, so that a port conflict can't block rule or key updates.
 */
export const hostParts = ["guard", "wireguard", "ports", "encryption"] as const;

export type HostPart = (typeof hostParts)[number];
