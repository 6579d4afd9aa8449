import { z } from "zod";
import {
  AddressText,
  arrayOf,
  IdText,
  InterfaceAddressText,
  MacText,
  mapOf,
  recordOf,
  withoutLimits,
} from "../../../core/store/index.ts";
import { DriverState, JoinResult, RemoteEndpoint, TableEntry } from "../../drivers/index.ts";
import { AllocatedPool, SubnetConfig } from "../../ipam/index.ts";
import { Backend, OpenMeshPort, StackNames, VirtualService } from "../../load-balancer/index.ts";
import { LabelDigests, Policy } from "../../policy-rules/index.ts";
import { PortBinding, PortSpec } from "../../ports/index.ts";

/**
 * The state of a network or sandbox:
 *
 * - `draft`: it has no kernel objects yet, and usually exists only in memory. Recovery deletes it.
 * - `creating`: the record and its allocations are written, but some kernel objects may be missing.
 * - `ready`: all kernel objects exist.
 * - `deleting`: users no longer see the object and its name is free, but its addresses are still in use.
 */
const LifeState = z.enum(["draft", "creating", "ready", "deleting"]);

/** Default bridge settings, keyed as in Docker's daemon.json. */
const BridgeSettings = mapOf(z.union([z.string(), z.number(), z.boolean()]));
export type BridgeSettings = z.infer<typeof BridgeSettings>;

/** A stored network: user options and allocated resources. @experimental */
export const NetworkRecord = recordOf({
  id: IdText,
  name: z.string(),
  driver: z.string(),
  state: LifeState,
  /** Creation time (Unix time in ms). */
  created: z.number(),
  /** Whether the network is host-local or cluster-wide. */
  scope: z.enum(["local", "global"]),
  /** Whether standalone containers may join. Only relevant in a cluster. */
  attachable: z.boolean(),
  /** Whether this is a config-only network, which just stores options for other networks. */
  configOnly: z.boolean(),
  /** The config-only network that the options were inherited from. */
  configFrom: z.string().optional(),
  /** The configured subnets of a config-only network. */
  subnets: arrayOf(SubnetConfig).optional(),
  /** Set for `bridge`, `host` and `none`, which cannot be deleted and whose names are reserved. */
  predefined: z.literal(true).optional(),
  /** The daemon settings that the default `bridge` network was created with. */
  settings: BridgeSettings.optional(),
  internal: z.boolean(),
  ipv4: z.boolean(),
  ipv6: z.boolean(),
  options: mapOf(z.string()),
  labels: mapOf(z.string()),
  ipamDriver: z.string(),
  ipamOptions: mapOf(z.string()),
  pools: arrayOf(AllocatedPool),
  /** The result of the driver's createNetwork call. Unset until that call returns. */
  driverState: DriverState.optional(),
  /** This host's own addresses on the network, if needed for the routing mesh or host access. */
  meshAddresses: arrayOf(InterfaceAddressText).optional(),
  /** Set while the network's DNS names and VIPs are available to host processes. */
  exposed: z.literal(true).optional(),
});
export type NetworkRecord = z.infer<typeof NetworkRecord>;

/** An `alias` for the container `name`, visible only in one sandbox, as with `docker run --link`. */
const LinkRecord = recordOf({
  alias: z.string(),
  name: z.string(),
});

/**
 * Options for handing an endpoint's link over to a container engine. The engine moves the link into the
 * sandbox, renames it, and configures its addresses and default routes.
 */
const Handover = recordOf({
  /** Whether weft adds the IPv6 default route, because the engine does not. */
  ipv6Route: z.boolean(),
});
export type Handover = z.infer<typeof Handover>;

/** An endpoint's attachment to a sandbox. */
const JoinRecord = recordOf({
  sandbox: IdText,
  /**
   * The interface name in the sandbox. If a container engine configures the interface, the name is empty
   * until the interface is up.
   */
  ifname: z.string(),
  handover: Handover.optional(),
  /** Per-sandbox join sequence number. Determines the order of entries in /etc/hosts. */
  order: z.number(),
  /** When the join began (Unix time in ms). Earlier traffic on its addresses belongs to another endpoint. */
  since: z.number().optional(),
  /** The endpoint with the highest priority provides the sandbox's default gateway. */
  priority: z.number(),
  /** Sandbox-private aliases for other containers on the network. */
  links: arrayOf(LinkRecord).optional(),
  /** The result of the driver's join call. */
  result: JoinResult,
  /** Set if the container disabled IPv6, so the endpoint's IPv6 address is unused. */
  isIpv6Disabled: z.literal(true).optional(),
  /** Set while the sandbox is a service backend. */
  backend: withoutLimits(Backend).optional(),
  /**
   * Whether a stateful driver, such as a plugin, has been notified that this endpoint is the default gateway.
   * `pending` means the call may or may not have been made, and `programmed` means it succeeded.
   */
  gatewayState: z.enum(["pending", "programmed"]).optional(),
});
export type JoinRecord = z.infer<typeof JoinRecord>;

const AddressRecord = recordOf({
  /** The address's IPAM pool. Empty for a driver-assigned address or the network's gateway. */
  poolId: z.string(),
  address: InterfaceAddressText,
});
export type AddressRecord = z.infer<typeof AddressRecord>;

const endpointFields = {
  id: IdText,
  network: IdText,
  name: z.string(),
  addresses: arrayOf(AddressRecord),
  /** Additional link-local addresses. */
  linkLocal: arrayOf(InterfaceAddressText).optional(),
  macAddress: MacText.optional(),
  aliases: arrayOf(z.string()),
  options: mapOf(z.string()),
};

/** A stored endpoint, which attaches one sandbox to a network. endpoint-state.ts explains the states. @experimental */
export const EndpointRecord = z.discriminatedUnion("state", [
  recordOf({
    ...endpointFields,
    state: z.enum(["allocated", "creating", "disconnected", "deleting"]),
    join: z.undefined().optional(),
  }),
  recordOf({ ...endpointFields, state: z.enum(["connecting", "connected"]), join: JoinRecord }),
  recordOf({
    ...endpointFields,
    state: z.enum(["joining", "leaving"]),
    /** Unset if the driver's join call hasn't returned. */
    join: JoinRecord.optional(),
    /** The state that follows `leaving`. A failed join leaves too. */
    afterLeave: z.enum(["disconnected", "deleting"]),
    /** The sandbox's port bindings at the start of a disconnect. */
    published: arrayOf(PortBinding).optional(),
  }),
]);
export type EndpointRecord = z.infer<typeof EndpointRecord>;

/** An endpoint announced by another host. Persisted so that connections survive a daemon restart. */
export const RemoteRecord = recordOf({
  ...RemoteEndpoint.unwrap().shape,
  /** Set only if weft itself programs the data path to the endpoint. */
  macAddress: MacText.optional(),
  /** Set if this record carries driver-specific data instead of an endpoint with names and IPs. */
  entry: withoutLimits(TableEntry).optional(),
  id: IdText,
  network: IdText,
  /** The ID of the node that hosts the endpoint. */
  node: IdText,
  /** The endpoint's DNS names. Empty for a node's own address. */
  names: arrayOf(z.string()),
  /** Set if the endpoint belongs to a service task. */
  backend: withoutLimits(Backend).optional(),
  /** Hashed container labels. Unset if not yet known, or if this is a node's own address. */
  labels: withoutLimits(LabelDigests).optional(),
  /** When the endpoint joined its sandbox (Unix time in ms), by its own host's clock. */
  since: z.number().optional(),
  /** When this host learned of the join. Set only if that precedes `since`, because the other clock is ahead. */
  learned: z.number().optional(),
  /** Set while the endpoint's host is unresponsive, which removes the endpoint from DNS. */
  silent: z.literal(true).optional(),
  /** Set while the remote host's daemon is down, so the endpoint can't reply to new peers. */
  away: z.literal(true).optional(),
});
export type RemoteRecord = z.infer<typeof RemoteRecord>;

/** A service on one network, with its state on this host. */
export const HostServiceRecord = recordOf({
  ...VirtualService.unwrap().shape,
  /** Routing mesh ports open on this host, including any that another process took during a restart. */
  open: arrayOf(OpenMeshPort),
  /**
   * Set while a removed service's tasks are stopping. The host keeps only what established connections need
   * (its network attachment, NAT hooks and return paths), since another service may already have the names,
   * VIPs and ports.
   */
  isDraining: z.literal(true).optional(),
});
export type HostServiceRecord = z.infer<typeof HostServiceRecord>;

/** A stack's names on this host. The ID is derived from the stack's name. */
export const StackRecord = recordOf({ id: IdText, ...StackNames.unwrap().shape });
export type StackRecord = z.infer<typeof StackRecord>;

/**
 * One network's policies. They refer to the network by name and outlive it, so a recreated network is never
 * left unprotected.
 */
export const PolicyRecord = recordOf({
  /** Derived from the scope and network name. */
  id: IdText,
  scope: z.enum(["local", "global"]),
  network: z.string(),
  /** A per-host number that identifies the network in policy rules. See `PolicyInput`. */
  number: z.number(),
  /** Sorted by name. */
  policies: arrayOf(withoutLimits(Policy)),
});
export type PolicyRecord = z.infer<typeof PolicyRecord>;

/** A container's labels, split into those set by the user and those inherited from the image. */
const ContainerLabels = recordOf({ given: mapOf(z.string()), ofImage: mapOf(z.string()) });
export type ContainerLabels = z.infer<typeof ContainerLabels>;

/** A line in a sandbox's hosts file. */
const HostEntry = recordOf({
  name: z.string(),
  address: AddressText,
});
export type HostEntry = z.infer<typeof HostEntry>;

/** A stored sandbox: one container's network namespace and network config files. @experimental */
export const SandboxRecord = recordOf({
  id: IdText,
  containerId: z.string(),
  state: LifeState,
  hostname: z.string(),
  domainName: z.string(),
  /** Whether the sandbox uses the host's network namespace. */
  hostNetns: z.boolean(),
  /** Path of an existing network namespace to use. If unset, weft creates one. */
  externalNetns: z.string().optional(),
  /** Uniquely identifies `externalNetns`, even across reboots. */
  externalIdentity: z.string().optional(),
  /**
   * Set if a container engine configures the sandbox's interfaces and runs its own DNS resolver. See
   * `Handover`. The engine may create the namespace later; until then, `externalIdentity` is unset.
   */
  handover: z.literal(true).optional(),
  /** Whether the network namespace is owned by a user namespace other than the host's. */
  userNamespace: z.boolean().optional(),
  /** Sysctls for the sandbox's network namespace, keyed by path under /proc/sys. */
  sysctls: mapOf(z.string()),
  /** Like `sysctls`, which override them, but skipped if the kernel rejects them. */
  defaultSysctls: mapOf(z.string()).optional(),
  extraHosts: arrayOf(HostEntry),
  dns: arrayOf(AddressText),
  /** `--dns` and `--add-host` addresses handled by the engine. Recorded so new subnets avoid them. */
  configuredHosts: arrayOf(AddressText).optional(),
  dnsSearch: arrayOf(z.string()),
  dnsOptions: arrayOf(z.string()),
  /** The last known contents of the host's resolv.conf. */
  hostResolvConf: z.string(),
  /** Whether the sandbox's loopback interface had IPv6 when the sandbox was created. */
  ipv6: z.boolean(),
  /** The ports to publish, as the user specified them. */
  ports: arrayOf(PortSpec),
  /** The host ports allocated for `ports`. */
  bindings: arrayOf(PortBinding),
  /** Labels for policy selectors. Unset until the container engine reports them. */
  labels: ContainerLabels.optional(),
  /** The sandbox's port on Docker's gateway bridge, with its initial addresses. */
  gatewayPort: recordOf({ link: z.string(), mac: MacText, addresses: arrayOf(AddressText) }).optional(),
  /** Host ports published by the container engine instead of weft. */
  engineBindings: arrayOf(PortBinding).optional(),
  /** Names of the engine-managed networks that the container is also on. */
  engineNetworks: arrayOf(z.string()).optional(),
  /** The image name that the container engine reported. For display only. */
  engineImage: z.string().optional(),
  /** The names in the container's Compose project and engine networks. Unset until the engine reports them. */
  engineNames: arrayOf(recordOf({ name: z.string(), addresses: arrayOf(AddressText) })).optional(),
  /** The port that the resolver listens on at 127.0.0.11 inside the sandbox. */
  dnsPort: z.number(),
});
export type SandboxRecord = z.infer<typeof SandboxRecord>;
