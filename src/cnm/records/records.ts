import { z } from "zod";
import { Backend, OpenMeshPort, VirtualService } from "../../balancer/index.ts";
import { JoinAnswer, NetworkAnswer, RemoteEndpoint, TableEntry } from "../../drivers/index.ts";
import { AllocatedPool, SubnetConfig } from "../../ipam/index.ts";
import { LabelDigests, Policy } from "../../policy/index.ts";
import { PortBinding, PortSpec } from "../../ports/index.ts";
import {
  AddressText,
  arrayOf,
  IdText,
  InterfaceAddressText,
  MacText,
  mapOf,
  recordOf,
  withoutLimits,
} from "../../store/index.ts";

/**
 * The state of a record:
 *
 * - `creating`: the record and its allocations are written, but some kernel objects may be missing.
 * - `ready`: all kernel objects exist.
 * - `deleting`: users no longer see the object and its name is free, but its addresses are still in use.
 */
const LifeState = z.enum(["creating", "ready", "deleting"]);
export type LifeState = z.infer<typeof LifeState>;

/** Settings by their names in Docker's daemon.json. */
const BridgeSettings = mapOf(z.union([z.string(), z.number(), z.boolean()]));
export type BridgeSettings = z.infer<typeof BridgeSettings>;

/** A network: the user's options and what was allocated for it. */
export const NetworkRecord = recordOf({
  id: IdText,
  name: z.string(),
  driver: z.string(),
  state: LifeState,
  /** Time of creation, in ms since 1970. */
  created: z.number(),
  /** Whether the network exists on this host only or in the whole cluster. */
  scope: z.enum(["local", "global"]),
  /** Whether containers that belong to no service may join the network. It only matters in a cluster. */
  attachable: z.boolean(),
  /** Whether this is a configuration network: a set of options for other networks, without any object on the host. */
  configOnly: z.boolean(),
  /** The configuration network that the options come from. */
  configFrom: z.string().optional(),
  /** The subnets in the options of a configuration network. */
  subnets: arrayOf(SubnetConfig).optional(),
  /**
   * Set for weft's own networks `bridge`, `host` and `none`. Users cannot delete them or create others with these
   * names.
   */
  predefined: z.literal(true).optional(),
  /** The daemon's settings that the network `bridge` was created with. */
  settings: BridgeSettings.optional(),
  internal: z.boolean(),
  ipv4: z.boolean(),
  ipv6: z.boolean(),
  options: mapOf(z.string()),
  labels: mapOf(z.string()),
  ipamDriver: z.string(),
  ipamOptions: mapOf(z.string()),
  pools: arrayOf(AllocatedPool),
  /** The driver's result of createNetwork. Absent while an imperative driver has been called and has not answered. */
  answer: NetworkAnswer.optional(),
  /** The host's own addresses in the network, while the routing mesh leads ports of this host into it, or while it is exposed. */
  meshAddresses: arrayOf(InterfaceAddressText).optional(),
  /** Set while the host's own programs get the network's names and VIPs. */
  exposed: z.literal(true).optional(),
});
export type NetworkRecord = z.infer<typeof NetworkRecord>;

/** A private name (`alias`) that a sandbox has for the container called `name`, as with `docker run --link`. */
const LinkRecord = recordOf({
  alias: z.string(),
  name: z.string(),
});
export type LinkRecord = z.infer<typeof LinkRecord>;

/**
 * The terms on which weft hands an endpoint's link to a container engine. The engine moves the link into the sandbox, names it, and
 * gives it its addresses and default routes.
 */
const Handover = recordOf({
  /** Whether weft adds the IPv6 default route, because the engine does not. */
  ipv6Route: z.boolean(),
});
export type Handover = z.infer<typeof Handover>;

/** The connection of an endpoint to a sandbox. */
const JoinRecord = recordOf({
  sandbox: IdText,
  /** The name of the interface in the sandbox. After a handover, it is empty unless the interface is up in the sandbox. */
  ifname: z.string(),
  handover: Handover.optional(),
  /** The number of this join, counted per sandbox. The sandbox's hosts file lists the endpoints in this order. */
  order: z.number(),
  /** The endpoint with the highest priority provides the sandbox's default gateway. */
  priority: z.number(),
  /** The sandbox's private names for other containers in the network. */
  links: arrayOf(LinkRecord).optional(),
  /** The driver's result of join. Absent while an imperative driver has been called and has not answered. */
  answer: JoinAnswer.optional(),
  /** Set while the sandbox takes connections for a service. */
  backend: withoutLimits(Backend).optional(),
  /** Set while the endpoint leaves the sandbox. Its interface may still exist. */
  leaving: z.literal(true).optional(),
  /** The sandbox's port bindings when the endpoint began to leave. */
  published: arrayOf(PortBinding).optional(),
  /**
   * Only for imperative drivers: whether the driver knows that the endpoint provides the sandbox's default gateway.
   * `pending`: the call has been recorded, and may or may not have been made. `programmed`: the call has succeeded.
   */
  gatewayState: z.enum(["pending", "programmed"]).optional(),
});
export type JoinRecord = z.infer<typeof JoinRecord>;

/** An address of an endpoint. */
const AddressRecord = recordOf({
  /** The pool that the address was allocated from; empty if the driver chose it, or if it is the network's gateway. */
  poolId: z.string(),
  address: InterfaceAddressText,
});
export type AddressRecord = z.infer<typeof AddressRecord>;

/** An endpoint: a network's interface for one sandbox. */
export const EndpointRecord = recordOf({
  id: IdText,
  network: IdText,
  name: z.string(),
  state: LifeState,
  addresses: arrayOf(AddressRecord),
  /** Additional link-local addresses. */
  linkLocal: arrayOf(InterfaceAddressText).optional(),
  macAddress: MacText.optional(),
  aliases: arrayOf(z.string()),
  options: mapOf(z.string()),
  join: JoinRecord.optional(),
});
export type EndpointRecord = z.infer<typeof EndpointRecord>;

/**
 * An endpoint on another host of the cluster, as that host told. It is recorded so that a restart of the daemon does not
 * interrupt connections.
 */
export const RemoteRecord = recordOf({
  ...RemoteEndpoint.unwrap().shape,
  /** Absent unless weft itself plans the way to the endpoint. */
  macAddress: MacText.optional(),
  /** Set for an entry of a driver's table. It comes and goes as an endpoint does, but has no names and no addresses. */
  entry: withoutLimits(TableEntry).optional(),
  id: IdText,
  network: IdText,
  /** The id of the endpoint's host in the cluster. */
  node: IdText,
  /** The names by which sandboxes in the network find the endpoint. A host's own address has none. */
  names: arrayOf(z.string()),
  /** Set if the endpoint belongs to a task of a service. */
  backend: withoutLimits(Backend).optional(),
  /** Absent until the container's engine has told its labels, and for a host's own address. */
  labels: withoutLimits(LabelDigests).optional(),
  /** Set while the endpoint's host does not answer. Nobody finds the endpoint by name then. */
  silent: z.literal(true).optional(),
  /** Set while the host's daemon is away. The endpoint answers, but its host learns of no new clients. */
  away: z.literal(true).optional(),
});
export type RemoteRecord = z.infer<typeof RemoteRecord>;

/** A service on one network, with what this host has done for it. */
export const HostServiceRecord = recordOf({
  ...VirtualService.unwrap().shape,
  /** Those of the ports that this host has opened. They stay the service's, even if another program takes them during a restart. */
  open: arrayOf(OpenMeshPort),
  /**
   * Set while the tasks of a removed service are stopping. Its names, VIPs and ports may already belong to another service, so the
   * host keeps only what established connections need: its place in the mesh, the NAT hooks, and the tasks' return path.
   */
  isDraining: z.literal(true).optional(),
});
export type HostServiceRecord = z.infer<typeof HostServiceRecord>;

/**
 * The policies of one network. They name their network, and outlast it. So a network that is removed and created again is never
 * open.
 */
export const PolicyRecord = recordOf({
  /** It follows from the scope and the name. */
  id: IdText,
  scope: z.enum(["local", "global"]),
  network: z.string(),
  /** See PolicyScene. */
  number: z.number(),
  /** In the order of their names. */
  policies: arrayOf(withoutLimits(Policy)),
});
export type PolicyRecord = z.infer<typeof PolicyRecord>;

/** A container's labels, by who has chosen them. */
const ContainerLabels = recordOf({ given: mapOf(z.string()), ofImage: mapOf(z.string()) });
export type ContainerLabels = z.infer<typeof ContainerLabels>;

/** A line in a sandbox's hosts file. */
const HostEntry = recordOf({
  name: z.string(),
  address: AddressText,
});
export type HostEntry = z.infer<typeof HostEntry>;

/** A sandbox: the network namespace and the files of one container. */
export const SandboxRecord = recordOf({
  id: IdText,
  containerId: z.string(),
  state: LifeState,
  hostname: z.string(),
  domainName: z.string(),
  /** Whether the sandbox uses the host's network namespace. */
  hostNetns: z.boolean(),
  /** Path of an existing network namespace that the sandbox uses. Absent: weft creates one. */
  externalNetns: z.string().optional(),
  /** The identity of `externalNetns`. No other namespace ever has it, not even after a reboot. */
  externalIdentity: z.string().optional(),
  /**
   * Set if a container engine takes the links of all endpoints by a {@link Handover}, and has a resolver of its own in the
   * namespace. The engine may create `externalNetns` later. Until then, there is no `externalIdentity`.
   */
  handover: z.literal(true).optional(),
  /** Whether the network namespace belongs to another user namespace than the host's: weft's, or that of `externalNetns`. */
  userNamespace: z.boolean().optional(),
  /** Sysctls of the sandbox's network namespace, by their paths below /proc/sys. */
  sysctls: mapOf(z.string()),
  extraHosts: arrayOf(HostEntry),
  dns: arrayOf(AddressText),
  /** The addresses in the container's `--dns` and `--add-host` that its engine serves. weft only keeps new subnets off them. */
  machines: arrayOf(AddressText).optional(),
  dnsSearch: arrayOf(z.string()),
  dnsOptions: arrayOf(z.string()),
  /** The content of the host's resolv.conf when it was last read. */
  hostResolvConf: z.string(),
  /** Whether the sandbox's loopback interface had IPv6 when the sandbox was created. */
  ipv6: z.boolean(),
  /** The ports to publish, as the user specified them. */
  ports: arrayOf(PortSpec),
  /** The host's ports that were allocated for them. */
  bindings: arrayOf(PortBinding),
  /** Policies select the sandbox by them. Absent until the container's engine has told them. */
  labels: ContainerLabels.optional(),
  /** The port on Docker's gateway bridge that Docker has given the sandbox, with the addresses that it had at first. */
  gatewayPort: recordOf({ link: z.string(), mac: MacText, addresses: arrayOf(AddressText) }).optional(),
  /** The host's ports that the container's engine publishes by itself. */
  engineBindings: arrayOf(PortBinding).optional(),
  /** The names of the engine's own networks that the container is on. */
  engineNetworks: arrayOf(z.string()).optional(),
  /** The port at 127.0.0.11 in the sandbox on which the resolver listens. */
  dnsPort: z.number(),
});
export type SandboxRecord = z.infer<typeof SandboxRecord>;
