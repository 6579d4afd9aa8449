import type { Backend, MeshPort, VirtualService } from "../../balancer/index.ts";
import type { Id, InterfaceAddress, IpAddress, MacAddress } from "../../core/index.ts";
import type { JoinAnswer, NetworkAnswer, RemoteEndpoint } from "../../drivers/index.ts";
import type { AllocatedPool, SubnetConfig } from "../../ipam/index.ts";
import type { PortBinding, PortSpec } from "../../ports/index.ts";
import type { Sysctls } from "../sandboxes/sysctl-options.ts";

/**
 * The state of a record:
 *
 * - `creating`: the record and its allocations are written, but some kernel objects may be missing.
 * - `ready`: all kernel objects exist.
 * - `deleting`: users no longer see the object and its name is free, but its addresses are still in use.
 */
export type LifeState = "creating" | "ready" | "deleting";

/** Settings by their names in Docker's daemon.json. */
export type BridgeSettings = Readonly<Record<string, string | number | boolean>>;

/** A network: the user's options and what was allocated for it. */
export interface NetworkRecord {
  readonly id: Id;
  readonly name: string;
  readonly driver: string;
  readonly state: LifeState;
  /** Time of creation, in ms since 1970. */
  readonly created: number;
  /** Whether the network exists on this host only or in the whole cluster. */
  readonly scope: "local" | "global";
  /** Whether containers that belong to no service may join the network. It only matters in a cluster. */
  readonly attachable: boolean;
  /** Whether this is a configuration network: a set of options for other networks, without any object on the host. */
  readonly configOnly: boolean;
  /** The configuration network that the options come from. */
  readonly configFrom?: string | undefined;
  /** The subnets in the options of a configuration network. */
  readonly subnets?: readonly SubnetConfig[] | undefined;
  /**
   * Set for weft's own networks `bridge`, `host` and `none`. Users cannot delete them or create others with these
   * names.
   */
  readonly predefined?: true | undefined;
  /** The daemon's settings that the network `bridge` was created with. */
  readonly settings?: BridgeSettings | undefined;
  readonly internal: boolean;
  readonly ipv4: boolean;
  readonly ipv6: boolean;
  readonly options: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  readonly ipamDriver: string;
  readonly ipamOptions: Readonly<Record<string, string>>;
  readonly pools: readonly AllocatedPool[];
  /** The driver's result of createNetwork. Absent while an imperative driver has been called and has not answered. */
  readonly answer?: NetworkAnswer | undefined;
  /** The host's own addresses in the network, while the routing mesh leads ports of this host into the network. */
  readonly meshAddresses?: readonly InterfaceAddress[] | undefined;
}

/** A private name (`alias`) that a sandbox has for the container called `name`, as with `docker run --link`. */
export interface LinkRecord {
  readonly alias: string;
  readonly name: string;
}

/**
 * The terms on which weft hands an endpoint's link to a container engine. The engine moves the link into the sandbox, names it, and
 * gives it its addresses and default routes.
 */
export interface Handover {
  /** Whether weft adds the IPv6 default route, because the engine does not. */
  readonly ipv6Route: boolean;
}

/** The connection of an endpoint to a sandbox. */
export interface JoinRecord {
  readonly sandbox: Id;
  /** The name of the interface in the sandbox. After a handover, it is empty unless the interface is up in the sandbox. */
  readonly ifname: string;
  readonly handover?: Handover | undefined;
  /** The number of this join, counted per sandbox. The sandbox's hosts file lists the endpoints in this order. */
  readonly order: number;
  /** The endpoint with the highest priority provides the sandbox's default gateway. */
  readonly priority: number;
  /** The sandbox's private names for other containers in the network. */
  readonly links?: readonly LinkRecord[] | undefined;
  /** The driver's result of join. Absent while an imperative driver has been called and has not answered. */
  readonly answer?: JoinAnswer | undefined;
  /** Set while the sandbox takes connections for a service. */
  readonly backend?: Backend | undefined;
  /** Set while the endpoint leaves the sandbox. Its interface may still exist. */
  readonly leaving?: true | undefined;
  /** The sandbox's port bindings when the endpoint began to leave. */
  readonly published?: readonly PortBinding[] | undefined;
  /**
   * Only for imperative drivers: whether the driver knows that the endpoint provides the sandbox's default gateway.
   * `pending`: the call has been recorded, and may or may not have been made. `programmed`: the call has succeeded.
   */
  readonly gatewayState?: "pending" | "programmed" | undefined;
}

/** An address of an endpoint. */
export interface AddressRecord {
  /** The pool that the address was allocated from; empty if the driver chose it, or if it is the network's gateway. */
  readonly poolId: string;
  readonly address: InterfaceAddress;
}

/** An endpoint: a network's interface for one sandbox. */
export interface EndpointRecord {
  readonly id: Id;
  readonly network: Id;
  readonly name: string;
  readonly state: LifeState;
  readonly addresses: readonly AddressRecord[];
  /** Additional link-local addresses. */
  readonly linkLocal?: readonly InterfaceAddress[] | undefined;
  readonly macAddress?: MacAddress | undefined;
  readonly aliases: readonly string[];
  readonly options: Readonly<Record<string, string>>;
  readonly join?: JoinRecord | undefined;
}

/**
 * An endpoint on another host of the cluster, as that host told. It is recorded so that a restart of the daemon does not
 * interrupt connections.
 */
export interface RemoteRecord extends RemoteEndpoint {
  readonly id: Id;
  readonly network: Id;
  /** The id of the endpoint's host in the cluster. */
  readonly node: Id;
  /** The names by which sandboxes in the network find the endpoint. A host's own address has none. */
  readonly names: readonly string[];
  /** Set if the endpoint belongs to a task of a service. */
  readonly backend?: Backend | undefined;
  /** Set while the endpoint's host does not answer. Nobody finds the endpoint by name then. */
  readonly silent?: true | undefined;
  /** Set while the host's daemon is away. The endpoint answers, but its host learns of no new clients. */
  readonly away?: true | undefined;
}

/** A service on one network, with what this host has done for it. */
export interface ServiceRecord extends VirtualService {
  /** Those of the ports that this host has opened. They stay the service's, even if another program takes them during a restart. */
  readonly open: readonly MeshPort[];
}

/** A line in a sandbox's hosts file. */
export interface HostEntry {
  readonly name: string;
  readonly address: IpAddress;
}

/** A sandbox: the network namespace and the files of one container. */
export interface SandboxRecord {
  readonly id: Id;
  readonly containerId: string;
  readonly state: LifeState;
  readonly hostname: string;
  readonly domainName: string;
  /** Whether the sandbox uses the host's network namespace. */
  readonly hostNetns: boolean;
  /** Path of an existing network namespace that the sandbox uses. Absent: weft creates one. */
  readonly externalNetns?: string | undefined;
  /** The identity of `externalNetns`. No other namespace ever has it, not even after a reboot. */
  readonly externalIdentity?: string | undefined;
  /**
   * Set if a container engine takes the links of all endpoints by a {@link Handover}, and has a resolver of its own in the
   * namespace. The engine may create `externalNetns` later. Until then, there is no `externalIdentity`.
   */
  readonly handover?: true | undefined;
  /** Whether the network namespace belongs to another user namespace than the host's: weft's, or that of `externalNetns`. */
  readonly userNamespace?: boolean | undefined;
  /** Sysctls of the sandbox's network namespace, by their paths below /proc/sys. */
  readonly sysctls: Sysctls;
  readonly extraHosts: readonly HostEntry[];
  readonly dns: readonly IpAddress[];
  readonly dnsSearch: readonly string[];
  readonly dnsOptions: readonly string[];
  /** The content of the host's resolv.conf when it was last read. */
  readonly hostResolvConf: string;
  /** Whether the sandbox's loopback interface had IPv6 when the sandbox was created. */
  readonly ipv6: boolean;
  /** The ports to publish, as the user specified them. */
  readonly ports: readonly PortSpec[];
  /** The host's ports that were allocated for them. */
  readonly bindings: readonly PortBinding[];
  /** The port at 127.0.0.11 in the sandbox on which the resolver listens. */
  readonly dnsPort: number;
}
