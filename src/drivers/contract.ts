import type {
  Family,
  Id,
  InterfaceAddress,
  IpAddress,
  MacAddress,
  Prefix,
  WeftError,
} from "../core/index.ts";
import type { KernelError, NetnsRef } from "../kernel/index.ts";
import type { PortProtocol, PortSpec, PublishedPort } from "../ports/index.ts";
import type { Wanted } from "../reconciler/index.ts";
import type { JoinAnswer, NetworkAnswer, RemoteEndpoint, TableEntry } from "./answers.ts";
import type { ParentUser } from "./parent/parent.ts";

/** Options by their full names, such as `com.docker.network.bridge.name`. */
export type DriverOptions = Readonly<Record<string, string>>;

/** The properties of a driver. */
export interface DriverCapabilities {
  /** Whether its networks exist on one host or on all hosts of a cluster. */
  readonly scope: "local" | "global";
  /** True if weft allocates addresses for its networks. The drivers host and null need none. */
  readonly needsAddresses: boolean;
  /** True if there can be only one network of this driver. */
  readonly single: boolean;
  /** True if sandboxes on its networks find each other by name, through the resolver at 127.0.0.11. */
  readonly names: boolean;
  /**
   * True if the host forwards the traffic of its networks. weft then lets that traffic pass other firewalls on the
   * host.
   */
  readonly forwards?: true;
  /** True if endpoints are in the host's own network namespace. */
  readonly hostNetns: boolean;
  /**
   * True if the driver's methods change the host themselves instead of only planning. weft records each call before it
   * makes it. After a crash in between, it calls the method that undoes the call.
   */
  readonly imperative: boolean;
}

/** An address pool of a network, with the addresses that are reserved for the network itself. */
export interface DriverPool {
  readonly family: Family;
  /** The IPAM driver's name for the space that the pool belongs to. */
  readonly addressSpace?: string;
  readonly pool: Prefix;
  readonly gateway?: InterfaceAddress | undefined;
  readonly auxAddresses: Readonly<Record<string, InterfaceAddress>>;
}

/** A network, as drivers see it. */
export interface DriverNetwork {
  readonly id: Id;
  readonly name: string;
  readonly options: DriverOptions;
  readonly internal: boolean;
  readonly ipv4: boolean;
  readonly ipv6: boolean;
  readonly pools: readonly DriverPool[];
  /** The driver's answer to {@link Driver.createNetwork}. It is kept in the network's record. */
  readonly answer: NetworkAnswer;
}

/** An endpoint, as drivers see it. */
export interface DriverEndpoint {
  readonly id: Id;
  readonly name: string;
  readonly options: DriverOptions;
  readonly addresses: readonly InterfaceAddress[];
  readonly macAddress?: MacAddress | undefined;
  /**
   * The ports that its sandbox publishes, as the user specified them. Only imperative drivers need them: for others, weft
   * publishes the ports ({@link Driver.ports}).
   */
  readonly ports?: readonly PortSpec[] | undefined;
}

/** The addresses that the driver chose for an endpoint. It may choose only addresses that weft left open. */
export interface EndpointAnswer {
  readonly addresses?: readonly InterfaceAddress[];
  readonly macAddress?: MacAddress;
}

/** A host of the cluster. */
export interface ClusterHost {
  /** The address at which it receives the packets of networks that span hosts. */
  readonly address: IpAddress;
  /** True for this host. */
  readonly isSelf: boolean;
}

/** A sandbox, as drivers see it, and the endpoint's interface in it. */
export interface DriverJoin {
  readonly sandboxId: Id;
  readonly netns: NetnsRef;
  /** The name of the interface in the sandbox. */
  readonly ifname: string;
  /** True if ports of the sandbox are published. */
  readonly publishes: boolean;
}

/** A published port at the sandbox's own address. The network decides who can reach it there. */
export interface OpenPort {
  readonly address: IpAddress;
  readonly protocol: PortProtocol;
  readonly port: number;
}

/** How a network publishes ports, for each family. */
export interface Publishing {
  /**
   * - `nat`: weft reserves a port of the host and redirects its packets to the sandbox.
   * - `routed`: the port is open at the sandbox's own address. No port of the host is taken.
   * - `none`: nothing is published.
   */
  readonly mode: Readonly<Record<Family, "nat" | "routed" | "none">>;
  /** The host's address for published ports that name no address. Default: all addresses of the host. */
  readonly hostAddress?: IpAddress | undefined;
}

/** The published ports that lead to a sandbox through one of its endpoints. */
export interface Publication {
  /** The ports of the host whose packets go to the endpoint's addresses. */
  readonly translated: readonly PublishedPort[];
  /** The published ports at the endpoint's own addresses. */
  readonly open: readonly OpenPort[];
}

/**
 * Where a network meets a physical segment. Its sandboxes share the segment with machines that weft does not manage.
 */
export interface Underlay {
  /**
   * The link of the host by which frames leave to the other machines: the parent of a macvlan or ipvlan network, even
   * if it is a VLAN sub-interface, or a bridge with a link of the host as a port.
   */
  readonly link: string;
  /** If `link` is a bridge: the link of the host that is its port. */
  readonly port?: string | undefined;
  /** The largest packet that a sandbox can send, in bytes. */
  readonly mtu: number;
  /**
   * True if the link routes, as for ipvlan in mode l3. Sandboxes then neither send nor answer ARP and neighbour
   * discovery.
   */
  readonly routed?: true | undefined;
  /**
   * True if sandboxes send with the link's own MAC address, as for ipvlan. Default: they have addresses of their own.
   */
  readonly sharesMac?: true | undefined;
  /**
   * When the link must receive frames for any MAC address. A bridge's port must always; the parent of a macvlan in mode
   * passthru must while a sandbox is joined. Default: never.
   */
  readonly promiscuous?: "always" | "while joined" | undefined;
}

/** Addresses that the host itself will have on a physical segment. */
export interface HostAddresses {
  /** The link on which weft checks that nobody else uses the addresses. */
  readonly link: string;
  readonly addresses: readonly IpAddress[];
}

/** What weft has to know from the driver before it allocates a network's addresses. */
export interface AddressingNeeds {
  /** The families for which weft allocates no gateway address, unless the user names one. */
  readonly skipGateway: readonly Family[];
  /** True if the network cannot have a way out, whatever the user asked for. */
  readonly internal?: true;
}

/**
 * A network driver. It has the methods of Docker's plugin protocol
 * (https://docs.docker.com/engine/extend/plugins_network/), and pure functions that plan.
 *
 * The methods of a native driver only check and answer. Those of a plugin change the host. Answers are kept in the
 * records. {@link planNetwork} and {@link planEndpoint} read only records, so weft makes the same plans after a
 * restart.
 */
export interface Driver extends DriverChanges {
  readonly name: string;
  readonly capabilities: DriverCapabilities;
  /**
   * Set if networks can meet a physical segment. They then have the option `weft.conflict_probe`: before a sandbox takes an address,
   * weft asks the segment whether it is in use.
   */
  readonly underlay?: DriverUnderlay | undefined;
  /** Set if weft publishes ports through the networks. */
  readonly ports?: DriverPorts | undefined;
  /** Set if all frames of a sandbox pass a bridge of the host. Only then can a network have policies. */
  readonly bridging?: DriverBridging | undefined;
  /** Set if weft connects the networks over the hosts of a cluster. */
  readonly cluster?: DriverCluster | undefined;
  /** Set if the driver keeps tables in the gossip of a cluster's networks. */
  readonly tables?: DriverTables | undefined;
  /**
   * Asks a driver in another process whether its networks are for all hosts of a cluster. Default: the scope in
   * {@link capabilities}. Throws PLUGIN_UNREACHABLE.
   */
  askScope?(): Promise<DriverCapabilities["scope"]>;
  /**
   * Finds the driver's process, if it has one of its own. weft calls this before it creates a network. Throws
   * DRIVER_NOT_FOUND and PLUGIN_UNREACHABLE.
   */
  activate?(): Promise<void>;
  /** Checks the options of a network before anything is allocated. Throws INVALID_OPTION and UNKNOWN_OPTION. */
  checkNetwork(
    network: Omit<DriverNetwork, "pools" | "answer" | "id">,
  ): AddressingNeeds | Promise<AddressingNeeds>;
  /**
   * Reads the facts in the network's answer again, such as the MTU of a link. Returns the new answer, or undefined if
   * nothing has changed. If the answer is new, weft plans the network and its endpoints again.
   *
   * weft calls this at a start, when the host's links changed, and before it reports drift. It must be quick.
   */
  refreshAnswer?(network: DriverNetwork): NetworkAnswer | undefined;
  /** Returns how many endpoints the network can have at a time. Default: any number. */
  endpointLimit?(network: DriverNetwork): number | undefined;
  /**
   * Returns true if weft chooses no MAC addresses for endpoints: they have that of the link that they are built on, or
   * the driver answers one to {@link createEndpoint}.
   */
  decidesMac?(network: DriverNetwork): boolean;
  /**
   * Explains why the kernel refused to create an endpoint's link, by reading the host again. Returns undefined if the
   * kernel's own error says it best.
   */
  explainRefusal?(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    refusal: KernelError,
  ): WeftError | undefined;
  /** Returns details about an endpoint, for inspection. */
  endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint): Promise<Readonly<Record<string, unknown>>>;
  /** Returns the objects that the host must have for the network. Pure. */
  planNetwork(network: DriverNetwork): readonly Wanted[];
  /** Returns the objects that the host must have for an endpoint in a sandbox. Pure. */
  planEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    join: DriverJoin,
    answer: JoinAnswer,
  ): readonly Wanted[];
}

/** The methods by which an imperative driver changes the host. A dry run calls none of them. */
export interface DriverChanges {
  /**
   * Gives a network of the whole cluster what has to be unique among `others`, such as a VNI. Returns options that the network gets
   * on all hosts. Only the leader calls it, and only for the scope `global`. Before a leader allocates its first network, it calls
   * this for the existing ones, with the options that they have got.
   */
  allocateNetwork?(
    network: Omit<DriverNetwork, "answer">,
    others: readonly Omit<DriverNetwork, "answer">[],
  ): Promise<DriverOptions>;
  /** Undoes {@link allocateNetwork}, also if that call has failed. After a crash, the next leader may call it again. */
  freeNetwork?(network: Id): Promise<void>;
  /**
   * Creates a network. `others` are the driver's existing networks, and for a driver whose traffic the host forwards,
   * all such networks. If it rejects, it leaves nothing behind.
   */
  createNetwork(
    network: Omit<DriverNetwork, "answer">,
    others: readonly DriverNetwork[],
    signal?: AbortSignal,
  ): Promise<NetworkAnswer>;
  deleteNetwork(network: DriverNetwork): Promise<void>;
  createEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    signal?: AbortSignal,
  ): Promise<EndpointAnswer>;
  deleteEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  join(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    sandbox: Pick<DriverJoin, "sandboxId" | "netns">,
    signal?: AbortSignal,
  ): Promise<JoinAnswer>;
  leave(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  /**
   * Called when the endpoint becomes its sandbox's default gateway. `revokeExternalConnectivity` is called when it no
   * longer is. After a crash, an imperative driver may get that call without this one.
   */
  programExternalConnectivity(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  revokeExternalConnectivity(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  /**
   * Tells the driver of the cluster's hosts. weft calls this again and again. Throws PLUGIN_UNREACHABLE, and is then called
   * again later too.
   */
  discover?(hosts: readonly ClusterHost[]): Promise<void>;
}

/** The methods of a driver whose networks can meet a physical segment. All are pure. */
export interface DriverUnderlay {
  /** Returns where the network meets the segment, or undefined if it does not. */
  of(network: DriverNetwork): Underlay | undefined;
  /** Returns the link of the host that the network is built on, and how it is used. Undefined if there is none. */
  parentUse?(network: DriverNetwork): Omit<ParentUser, "network"> | undefined;
  /** Returns the addresses that the host will have on the segment once the network exists. */
  hostAddresses?(network: DriverNetwork): HostAddresses | undefined;
}

/** The methods of a driver through whose networks weft publishes ports. All are pure. */
export interface DriverPorts {
  /** Returns how ports are published through the network. */
  publishing(network: DriverNetwork): Publishing;
  /** Returns the objects for the ports that are published through an endpoint of the network. */
  plan(network: DriverNetwork, publication: Publication): readonly Wanted[];
}

/** The methods of a driver whose networks are bridges. All are pure. */
export interface DriverBridging {
  /** Returns the name of the network's bridge. An overlay's bridge also has `nodeMac`, the MAC address of this node. */
  bridgeOf(network: DriverNetwork): { readonly name: string; readonly nodeMac?: MacAddress | undefined };
  /** Returns the name of an endpoint's port on the bridge. */
  portOf(endpoint: Id): string;
}

/** The methods of a driver whose networks weft connects over the hosts of a cluster. */
export interface DriverCluster {
  /**
   * Returns the objects by which this host reaches an endpoint on another one. The host can have them only while it has
   * an endpoint of the network itself. Pure.
   */
  planRemoteEndpoint(network: DriverNetwork, remote: RemoteEndpoint): readonly Wanted[];
  /** Whether the network's sandboxes cannot reach each other. They then do not find each other by name either. */
  isClosed(network: Pick<DriverNetwork, "options">): boolean;
  /**
   * Makes this host an entry of the routing mesh into a network that spans hosts. Returns the host's own addresses in the network.
   * {@link leaveMesh} undoes it, also after an error.
   */
  enterMesh(network: DriverNetwork): Promise<readonly InterfaceAddress[]>;
  leaveMesh(network: DriverNetwork): void;
  /** Returns the objects that connect the host itself to a network, with the addresses from {@link enterMesh}. Pure. */
  planMesh(network: DriverNetwork, hostAddresses: readonly InterfaceAddress[]): readonly Wanted[];
  /**
   * Returns a part of the objects that the host must have for all networks of the driver together. weft asks at a start, and when
   * it is told that the answer is new ({@link Controller.planHost}).
   */
  planHost(part: HostPart): readonly Wanted[];
}

/**
 * The methods of a driver that keeps tables in a network's gossip. The hosts with an endpoint on the network get the entries. Both
 * methods are pure, so weft keeps and repairs the result as it does for all plans.
 */
export interface DriverTables {
  /** Returns the entries that this host has while an endpoint is in a sandbox. Several endpoints can want the same entry. */
  entriesOf(network: DriverNetwork, endpoint: DriverEndpoint): readonly TableEntry[];
  /**
   * Returns the objects that this host needs for an entry of another host. weft has checked that `host` is the address of the
   * entry's node. That node may be hostile, so the driver has to check the entry itself.
   */
  planEntry(network: DriverNetwork, entry: TableEntry, host: IpAddress): readonly Wanted[];
}

/**
 * What a host needs for all networks of a driver: rules that keep strangers out, WireGuard, ports, and keys. weft changes each part alone, so
 * that a taken port cannot keep the rules or the keys from changing.
 */
export const hostParts = ["guard", "wireguard", "ports", "encryption"] as const;

/** One of {@link hostParts}. */
export type HostPart = (typeof hostParts)[number];
