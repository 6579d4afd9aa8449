import {
  type Clock,
  type Events,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  isWeftError,
  type KeyedBatches,
  type KeyedLock,
  type Random,
  WeftError,
} from "../../core/index.ts";
import type { ForeignChain, HostFacts } from "../../linux/facts/index.ts";
import type { AddressConflict, TcPrograms } from "../../linux/kernel/index.ts";
import type { Changes, OwnerId, Reconciler } from "../../linux/reconciler/index.ts";
import type { Driver, DriverOptions, HostPart, OverlayFacts } from "../drivers/index.ts";
import type { IpamDriver, PoolId, PoolStatus } from "../ipam/index.ts";
import type { VipSlots } from "../load-balancer/index.ts";
import type { HostPorts, TakenPort } from "../ports/index.ts";
import type { StaleFlows } from "./balancing/stale-flows.ts";
import type { EngineDirs } from "./networks/engine-files.ts";
import type { Background, Operations } from "./operations.ts";
import type { PluginDrivers } from "./plugin-drivers.ts";
import type { PolicyState } from "./policies/policy-state.ts";
import type { LazyStore } from "./records/lazy-store.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord, SandboxRecord } from "./records/records.ts";
import type { RootPaths } from "./records/root-dir.ts";
import type { Tables } from "./records/tables.ts";

/** State and dependencies shared by all network, endpoint and sandbox operations. */
export interface CnmContext {
  readonly store: LazyStore;
  readonly tables: Tables;
  readonly reconciler: Reconciler;
  readonly drivers: Map<string, Driver>;
  readonly ipamDrivers: Map<string, IpamDriver>;
  readonly plugins: PluginDrivers | undefined;
  /** Undefined if this host has no cluster support. */
  readonly cluster: Pick<OverlayFacts, "subscribe" | "leaveNetwork" | "whyAbsent" | "wireguard"> | undefined;
  /** Returns a pool's address usage, or undefined if the IPAM driver does not report it. */
  readonly poolUsage: (ipamDriver: string, poolId: PoolId) => PoolStatus | undefined;
  readonly facts: HostFacts;
  readonly paths: RootPaths;
  readonly clock: Clock;
  readonly random: Random;
  /** Emits a {@link ControllerEvent}, translating its owner ID to a display name. */
  readonly events: Pick<Events<ControllerEvent>, "emit">;
  readonly locks: KeyedLock;
  readonly operations: Operations;
  readonly background: Background;
  readonly otherFirewalls: OtherFirewalls;
  readonly keepBridgeNetfilter: boolean;
  /** Undefined unless the fast path is in use. */
  readonly fastPathPrograms: TcPrograms | undefined;
  engineDirs: EngineDirs;
  readonly defaultNetworkOptions: Readonly<Record<string, DriverOptions>>;
  readonly hostGatewayAddresses: readonly IpAddress[];
  /** Returns addresses that new subnets must not overlap: extra DNS servers and peer nodes. */
  readonly remoteHosts: () => readonly IpAddress[];
  readonly hostPorts: HostPorts;
  readonly lostPorts: LostPorts;
  readonly staleFlows: StaleFlows;
  /** Slot assignments by service and VIP. Not stored, because a restart can safely reorder the slots. */
  readonly vipSlots: Map<Id, ReadonlyMap<IpAddress, VipSlots>>;
  /** Queued load balancer updates for sandboxes. Each item counts the backends added or removed. */
  readonly backendChanges: KeyedBatches<number>;
  readonly policyState: PolicyState;
  /** Addresses reserved for future endpoints, keyed by network and address. See reserve-address.ts. */
  readonly reservations: Map<string, AddressRecord>;
}

/** The last detected state of third-party firewalls. */
export interface OtherFirewalls {
  /** Base chains that filter forwarded packets. */
  chains: readonly ForeignChain[];
  /** Bridges that connect the host to its LAN. Only tracked if another firewall drops by default. */
  uplinkBridges: readonly string[];
  /** br_netfilter sysctls that weft may disable because no other firewall needs them. */
  idleBridgeNetfilter: readonly string[];
  /** Reconciler owner IDs of the rules and sysctls that weft maintains because of other firewalls. */
  readonly owners: Set<OwnerId>;
  /** Owner IDs whose last firewall update failed, so that each failure is reported only once. */
  readonly failed: Set<OwnerId>;
}

/**
 * Published ports that could not be rebound after a restart, keyed by sandbox or service ID and then by host
 * port. Their NAT rules stay in place, and weft rebinds each port once it is free.
 */
export type LostPorts = Map<Id, ReadonlyMap<string, TakenPort>>;

/** A background event. `what` identifies the affected object or owner. */
export type ControllerEvent =
  /** A deleted object could not be removed from the kernel. Retried on the next repair or startup. */
  | { readonly event: "removal-failed"; readonly what: string; readonly error: unknown }
  /**
   * weft failed to restore host state at startup, or failed to restore a sandbox's DNS server after a
   * resolver crash.
   */
  | { readonly event: "restore-failed"; readonly what: string; readonly error: unknown }
  /** A background store write failed. It is retried with the next write, unless it is invalid. */
  | { readonly event: "write-failed"; readonly what: string; readonly error: unknown }
  /** Another process holds a sandbox's or service's host port. Also reported by `drift()`. */
  | { readonly event: "port-lost"; readonly what: string; readonly error: unknown }
  /**
   * weft repaired objects that another process had modified. `what` lists each affected sandbox or network
   * with the change, such as `web on front: link deleted`. `by` is the process that modified nftables rules,
   * if known.
   */
  | { readonly event: "repaired"; readonly by: string | undefined; readonly what: readonly string[] }
  /** Another process modified one of weft's objects, and the repair failed. */
  | { readonly event: "repair-failed"; readonly what: string; readonly error: unknown }
  /** weft failed to update a network or sandbox in response to a host or cluster change. */
  | { readonly event: "follow-failed"; readonly what: string; readonly error: unknown }
  /** The kernel rejected an optional sysctl, and weft continues without it. */
  | { readonly event: "tuning-skipped"; readonly what: string; readonly error: unknown }
  /** weft left host settings in place that it no longer needs. `what` explains which ones and why. */
  | { readonly event: "settings-kept"; readonly what: string }
  /** Announcing an address or flushing stale conntrack entries failed. */
  | { readonly event: "effect-failed"; readonly what: string; readonly error: unknown }
  /**
   * The addresses chosen for an endpoint (`conflicts`) are in use by other machines on the link, so it was
   * assigned different ones (`taken`).
   */
  | {
      readonly event: "address-conflict";
      readonly what: string;
      readonly conflicts: readonly AddressConflict[];
      readonly taken: readonly InterfaceAddress[];
    }
  /**
   * This host's outbound IPsec SAs were deleted. They can't be recreated with the same keys, so the node must
   * rekey by starting a new epoch. See `OverlayNode`.
   */
  | { readonly event: "states-lost" }
  /** The DNS thread crashed or failed to start. It is restarted automatically. */
  | { readonly event: "resolver-crashed"; readonly error: unknown }
  /** The port proxy thread crashed or failed to start. It is restarted automatically. */
  | { readonly event: "proxies-crashed"; readonly error: unknown };

/** A connected endpoint with its network. */
export interface EndpointAttachment {
  readonly endpoint: EndpointRecord;
  readonly network: NetworkRecord;
}

/** Owner ID for a network's kernel objects. */
export function networkOwner(id: Id): OwnerId {
  return `network:${id}`;
}

/** Owner ID for the objects an endpoint needs while joined to a sandbox. */
export function endpointOwner(id: Id): OwnerId {
  return `endpoint:${id}`;
}

/** Owner ID for the sandbox objects that aren't tied to any one network. */
export function sandboxOwner(id: Id): OwnerId {
  return `sandbox:${id}`;
}

/** Owner ID for the objects that make a remote endpoint reachable from this host. */
export function remoteOwner(id: Id): OwnerId {
  return `remote:${id}`;
}

/** Owner ID for a service's objects on the host, or in the sandbox of endpoint `client`. */
export function serviceOwner(id: Id, client?: Id): OwnerId {
  return client === undefined ? `service:${id}` : `service:${id}:${client}`;
}

/** Returns the reconciler owner ID for one part of a network's policy or flow logging rules. */
export function policyOwner(network: Id, part: string): OwnerId {
  return `policy:${network}:${part}`;
}

/** Returns the reconciler owner ID for one part of a driver's host-wide configuration. */
export function driverOwner(name: string, part: HostPart): OwnerId {
  return `driver:${name}:${part}`;
}

/**
 * Converts a reconciler owner ID to a display name: `network front`, `container web`, or `web on front` for
 * an endpoint. Other strings are returned unchanged.
 */
export function nameOfOwner({ tables }: Pick<CnmContext, "tables">, owner: OwnerId): string {
  const [kind, id] = owner.split(":") as [string, Id]; // owner IDs embed the record ID
  if (kind === "network") return `network ${tables.networks.get(id)?.name ?? id}`;
  if (kind === "service") return `service ${tables.services.get(id)?.name ?? id}`;
  if (kind === "policy") return `policies for ${tables.networks.get(id)?.name ?? "a container"}`;
  if (kind === "driver") return `driver ${id}`;
  if (kind === "sandbox") return `container ${tables.sandboxes.get(id)?.containerId ?? id}`;
  if (kind === "remote") {
    const remote = tables.remotes.get(id);
    const network = remote && tables.networks.get(remote.network);
    return `${remote?.names[0] ?? "endpoint"} (remote) on ${network?.name ?? "a network"}`;
  }
  if (kind !== "endpoint") return owner;
  const endpoint = tables.endpoints.get(id);
  if (endpoint === undefined) return `endpoint ${id}`;
  return `${endpoint.name} on ${tables.networks.get(endpoint.network)?.name ?? endpoint.network}`;
}

/** Runs `work` holding the network and sandbox locks. Always lock in this order to avoid deadlock. */
export function withLocks<T>(
  context: CnmContext,
  network: Id,
  sandbox: Id,
  work: () => Promise<T>,
): Promise<T> {
  return context.locks.run(networkOwner(network), () => context.locks.run(sandboxOwner(sandbox), work));
}

/** Looks up a network driver. Throws DRIVER_NOT_FOUND. */
export function driverOf({ drivers }: Pick<CnmContext, "drivers">, name: string): Driver {
  return drivers.get(name) ?? throwUnknown("driver", name, drivers);
}

/** Looks up an IPAM driver. Throws DRIVER_NOT_FOUND. */
export function ipamDriverOf({ ipamDrivers }: Pick<CnmContext, "ipamDrivers">, name: string): IpamDriver {
  return ipamDrivers.get(name) ?? throwUnknown("IPAM driver", name, ipamDrivers);
}

/** Throws DRIVER_NOT_FOUND, listing the known drivers and any plugin paths that were searched. */
export function throwUnknown(
  what: string,
  name: string,
  known: ReadonlyMap<string, unknown>,
  cause?: WeftError,
): never {
  const others = [...known.keys()].filter((one) => one !== name).sort();
  const reason = cause === undefined ? "" : `: ${cause.message}`;
  throw new WeftError(
    "DRIVER_NOT_FOUND",
    `could not find ${what} ${JSON.stringify(name)} (available: ${others.join(", ")})${reason}`,
    { cause },
  );
}

/** Looks up a network. Throws NETWORK_NOT_FOUND if it is missing or being deleted. */
export function networkOf(context: CnmContext, id: Id): NetworkRecord {
  const network = context.tables.networks.get(id);
  if (network === undefined || network.state === "deleting")
    throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
  return network;
}

/** Looks up an endpoint. Throws ENDPOINT_NOT_FOUND if it is missing or being deleted. */
export function endpointOf({ tables }: CnmContext, id: Id): EndpointRecord {
  const endpoint = tables.endpoints.get(id);
  if (endpoint === undefined || endpoint.state === "deleting")
    throw new WeftError("ENDPOINT_NOT_FOUND", `endpoint ${id} not found`);
  return endpoint;
}

/** Looks up a sandbox. Throws SANDBOX_NOT_FOUND if it is missing or being deleted. */
export function sandboxOf({ tables }: CnmContext, id: Id): SandboxRecord {
  const sandbox = tables.sandboxes.get(id);
  if (sandbox === undefined || sandbox.state === "deleting")
    throw new WeftError("SANDBOX_NOT_FOUND", `sandbox ${id} not found`);
  return sandbox;
}

/** Whether a container engine has yet to create the sandbox's namespace. */
export function awaitsNetns({ handover, externalIdentity }: SandboxRecord): boolean {
  return handover === true && externalIdentity === undefined;
}

/** Whether the network is in use on this host, by a sandbox, the routing mesh or host access. */
export function isOnHost({ tables }: Pick<CnmContext, "tables">, network: Id): boolean {
  if (tables.networks.get(network)?.meshAddresses !== undefined) return true;
  for (const id of tables.endpointsOf(network).values()) {
    const join = tables.endpoints.get(id)?.join;
    if (join?.result !== undefined && join.leaving !== true) return true;
  }
  return false;
}

/** Returns a sandbox's attachments in join order. */
export function attachmentsOf({ tables }: CnmContext, sandbox: Id): readonly EndpointAttachment[] {
  return tables.endpointsIn(sandbox).flatMap((endpoint) => {
    const network = tables.networks.get(endpoint.network);
    return network === undefined ? [] : [{ endpoint, network }];
  });
}

/** Calls `allocate`. If the resource is still in use, waits for pending deletions and retries once. */
export async function allocateOrWait<T>(context: CnmContext, allocate: () => Promise<T>): Promise<T> {
  try {
    return await allocate();
  } catch (error) {
    if (context.background.size === 0 || !isShortage(error)) throw error;
    await context.background.current();
    return await allocate();
  }
}

/**
 * Applies a teardown through the reconciler. Never rejects, because the deletion is already committed to the
 * store. `removed` resolves once the objects are gone from the kernel, or rejects on failure.
 */
export async function takeDown(
  context: CnmContext,
  changes: Changes,
): Promise<{ readonly removed: Promise<void> }> {
  try {
    return await context.reconciler.tearDown(changes);
  } catch (error) {
    const removed = Promise.reject(error);
    removed.catch(() => {}); // avoid an unhandled rejection if never awaited
    return { removed };
  }
}

/** Waits for `first`, then for the kernel objects to be removed. Rejects if any removal fails. */
export function removedAfter(
  first: Promise<unknown>,
  takenDown: Promise<{ readonly removed: Promise<void> }>,
): Promise<void> {
  const removed = first.then(async () => (await takenDown).removed);
  removed.catch(() => {}); // avoid an unhandled rejection if never awaited
  return removed;
}

/** Throws ABORTED if the signal is aborted. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true)
    throw new WeftError("ABORTED", "the request was aborted", { cause: signal.reason });
}

function isShortage(error: unknown): boolean {
  const shortages = [
    "POOL_OVERLAP",
    "POOLS_EXHAUSTED",
    "ADDRESS_IN_USE",
    "NO_AVAILABLE_ADDRESSES",
    "INVALID_POOL",
    "BRIDGE_NAME_IN_USE",
    "PARENT_IN_USE",
    "PARENT_MISSING", // a network that is being deleted may still use the parent
  ];
  return error instanceof WeftError && shortages.includes(error.code);
}

/** Whether the error means that a rollback was incomplete and left objects in the kernel. */
export function leavesObjectsInKernel(error: unknown): boolean {
  return isWeftError(error, "TEARDOWN");
}
