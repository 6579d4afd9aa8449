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
} from "../core/index.ts";
import type { Driver, DriverOptions, HostPart, OverlayFacts } from "../drivers/index.ts";
import type { ForeignChain, HostFacts } from "../facts/index.ts";
import type { IpamDriver, PoolId, PoolStatus } from "../ipam/index.ts";
import type { HeldAddress } from "../kernel/index.ts";
import type { HostPorts, TakenPort } from "../ports/index.ts";
import type { Changes, OwnerId, Reconciler } from "../reconciler/index.ts";
import type { StaleFlows } from "./balancing/stale-flows.ts";
import type { EngineFolders } from "./networks/engine-files.ts";
import type { Background, Operations } from "./operations.ts";
import type { PluginDrivers } from "./plugin-drivers.ts";
import type { PolicyState } from "./policies/policy-state.ts";
import type { LazyStore } from "./records/lazy-store.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord, SandboxRecord } from "./records/records.ts";
import type { RootPaths } from "./records/root-folder.ts";
import type { Tables } from "./records/tables.ts";

/** Everything that the operations on networks, endpoints and sandboxes need. */
export interface CnmContext {
  readonly store: LazyStore;
  readonly tables: Tables;
  readonly reconciler: Reconciler;
  readonly drivers: Map<string, Driver>;
  readonly ipamDrivers: Map<string, IpamDriver>;
  readonly plugins: PluginDrivers | undefined;
  /** Undefined if this host cannot be in a cluster. */
  readonly cluster: Pick<OverlayFacts, "hearOf" | "leaveNetwork" | "whyAbsent" | "wireguard"> | undefined;
  /** Returns how many addresses of a pool are in use, or undefined if the IPAM driver does not report it. */
  readonly poolUsage: (ipamDriver: string, poolId: PoolId) => PoolStatus | undefined;
  readonly facts: HostFacts;
  readonly paths: RootPaths;
  readonly clock: Clock;
  readonly random: Random;
  /** Replaces owners in {@link ControllerEvent} by their names. */
  readonly events: Pick<Events<ControllerEvent>, "emit">;
  readonly locks: KeyedLock;
  readonly operations: Operations;
  readonly background: Background;
  readonly otherFirewalls: OtherFirewalls;
  readonly keepBridgeNetfilter: boolean;
  engineFolders: EngineFolders;
  readonly defaultNetworkOptions: Readonly<Record<string, DriverOptions>>;
  readonly hostGatewayAddresses: readonly IpAddress[];
  /** Returns the machines that the host has to reach, and that its facts do not name: configured name servers, and other nodes. */
  readonly otherMachines: () => readonly IpAddress[];
  readonly hostPorts: HostPorts;
  readonly lostPorts: LostPorts;
  readonly staleFlows: StaleFlows;
  /** The changes of services' backends that the sandboxes still have to follow. An item counts the tasks that have come or gone. */
  readonly backendChanges: KeyedBatches<number>;
  readonly policyState: PolicyState;
  /** The addresses that wait for their endpoints, by network and address; see reserve-address.ts. */
  readonly reservations: Map<string, AddressRecord>;
}

/** Firewalls of other programs, as they were last detected. */
export interface OtherFirewalls {
  /** Base chains that filter forwarded packets. */
  chains: readonly ForeignChain[];
  /** The host's own bridges to its network. Empty while no chain needs weft's accept rule. */
  uplinkBridges: readonly string[];
  /** The sysctls of br_netfilter that weft may turn off, because no other firewall needs them. */
  idleBridgeNetfilter: readonly string[];
  /** Owners that currently want a rule or sysctl because of another firewall. */
  readonly owners: Set<OwnerId>;
  /** Owners whose last change failed. The failure was reported once and is not reported again. */
  readonly refused: Set<OwnerId>;
}

/**
 * Published ports whose sockets weft could not open again after a restart, by sandbox or service and by host port. A port that
 * another program has taken keeps its rules, and weft takes it back when it is free.
 */
export type LostPorts = Map<Id, ReadonlyMap<string, TakenPort>>;

/** An event that no caller is waiting for. `what` names the object or owner that it is about. */
export type ControllerEvent =
  /** A deleted object could not be removed from the kernel. The next repair or start tries again. */
  | { readonly event: "removal-failed"; readonly what: string; readonly error: unknown }
  /**
   * A part of the host could not be restored when the controller was opened, or the DNS server of a sandbox could not
   * be restored after "resolver-crashed". `what` names the part.
   */
  | { readonly event: "restore-failed"; readonly what: string; readonly error: unknown }
  /** A background write to the store failed. It is retried with the next write, unless the write itself is faulty. */
  | { readonly event: "write-failed"; readonly what: string; readonly error: unknown }
  /** Another program has the host's port of a sandbox or a service. `drift()` lists it. */
  | { readonly event: "port-lost"; readonly what: string; readonly error: unknown }
  /**
   * Another program changed weft's objects on the host, and weft repaired them. `what` names the sandbox or
   * network and the other program's change, such as `web on front: link deleted`. `by` is the program that changed nftables rules,
   * if it is known.
   */
  | { readonly event: "repaired"; readonly by: string | undefined; readonly what: readonly string[] }
  /** Another program changed an object of weft on the host, and weft could not repair it. */
  | { readonly event: "repair-failed"; readonly what: string; readonly error: unknown }
  /** A change on the host could not be applied to all networks or sandboxes. */
  | { readonly event: "follow-failed"; readonly what: string; readonly error: unknown }
  /** An address could not be announced, or old conntrack entries could not be deleted. */
  | { readonly event: "effect-failed"; readonly what: string; readonly error: unknown }
  /**
   * Other machines on a network's link already use addresses that weft had chosen for an endpoint (`held`). The
   * endpoint got other addresses (`taken`).
   */
  | {
      readonly event: "address-conflict";
      readonly what: string;
      readonly held: readonly HeldAddress[];
      readonly taken: readonly InterfaceAddress[];
    }
  /**
   * IPsec states with which this host sends are gone. They cannot be created again with the same key, so the cluster's node
   * has to choose a new epoch; see {@link OverlayNode}.
   */
  | { readonly event: "states-lost" }
  /** The thread of the DNS servers has ended unexpectedly or could not be started. weft starts a new one. */
  | { readonly event: "resolver-crashed"; readonly error: unknown }
  /** The thread of the port proxies has ended unexpectedly or could not be started. weft starts a new one. */
  | { readonly event: "proxies-crashed"; readonly error: unknown };

/** A connected endpoint with its network. */
export interface EndpointAttachment {
  readonly endpoint: EndpointRecord;
  readonly network: NetworkRecord;
}

/** The owner of the kernel objects that a network needs. */
export function networkOwner(id: Id): OwnerId {
  return `network:${id}`;
}

/** The owner of the objects that an endpoint needs while it is in a sandbox. */
export function endpointOwner(id: Id): OwnerId {
  return `endpoint:${id}`;
}

/** The owner of the objects that a sandbox needs whatever networks it is on. */
export function sandboxOwner(id: Id): OwnerId {
  return `sandbox:${id}`;
}

/** The owner of the objects by which this host reaches an endpoint on another host. */
export function remoteOwner(id: Id): OwnerId {
  return `remote:${id}`;
}

/** The owner of the objects that a service needs on the host, or in the sandbox of the endpoint `client`. */
export function serviceOwner(id: Id, client?: Id): OwnerId {
  return client === undefined ? `service:${id}` : `service:${id}:${client}`;
}

/** The owner of one part of the objects that enforce a network's policies, or that show its flows. */
export function policyOwner(network: Id, part: string): OwnerId {
  return `policy:${network}:${part}`;
}

/** The owner of a part of the objects that a driver needs for all its networks together. */
export function driverOwner(name: string, part: HostPart): OwnerId {
  return `driver:${name}:${part}`;
}

/**
 * Names the record of an owner for people: `network front`, `sandbox web`, or `web on front` for an endpoint. Returns
 * any other text unchanged.
 */
export function nameOfOwner({ tables }: Pick<CnmContext, "tables">, owner: OwnerId): string {
  const [kind, id] = owner.split(":") as [string, Id]; // an owner's id comes from its record
  if (kind === "network") return `network ${tables.networks.get(id)?.name ?? id}`;
  if (kind === "service") return `service ${tables.services.get(id)?.name ?? id}`;
  if (kind === "policy") return `policies of ${tables.networks.get(id)?.name ?? "a container"}`;
  if (kind === "driver") return `driver ${id}`;
  if (kind === "sandbox") return `sandbox ${tables.sandboxes.get(id)?.containerId ?? id}`;
  if (kind === "remote") {
    const remote = tables.remotes.get(id);
    const network = remote && tables.networks.get(remote.network);
    return `${remote?.names[0] ?? "endpoint"} on another host, on ${network?.name ?? "a network"}`;
  }
  if (kind !== "endpoint") return owner;
  const endpoint = tables.endpoints.get(id);
  if (endpoint === undefined) return `endpoint ${id}`;
  return `${endpoint.name} on ${tables.networks.get(endpoint.network)?.name ?? endpoint.network}`;
}

/**
 * Runs `work` with the locks of a network and a sandbox. All code that needs both takes them in this order, to avoid a
 * deadlock.
 */
export function withLocks<T>(
  context: CnmContext,
  network: Id,
  sandbox: Id,
  work: () => Promise<T>,
): Promise<T> {
  return context.locks.run(networkOwner(network), () => context.locks.run(sandboxOwner(sandbox), work));
}

/** Returns the driver with this name. Throws DRIVER_NOT_FOUND. */
export function driverOf({ drivers }: Pick<CnmContext, "drivers">, name: string): Driver {
  return drivers.get(name) ?? throwUnknown("driver", name, drivers);
}

/** Returns the IPAM driver with this name. Throws DRIVER_NOT_FOUND. */
export function ipamDriverOf({ ipamDrivers }: Pick<CnmContext, "ipamDrivers">, name: string): IpamDriver {
  return ipamDrivers.get(name) ?? throwUnknown("IPAM driver", name, ipamDrivers);
}

/** Throws DRIVER_NOT_FOUND with the names of the known drivers, and where weft looked for a plugin, if it did. */
export function throwUnknown(
  what: string,
  name: string,
  known: ReadonlyMap<string, unknown>,
  cause?: WeftError,
): never {
  const others = [...known.keys()].filter((one) => one !== name).sort();
  const reason = cause === undefined ? "" : `, and ${cause.message}`;
  throw new WeftError(
    "DRIVER_NOT_FOUND",
    `could not find ${what} ${JSON.stringify(name)}: there are ${others.join(", ")}${reason}`,
    { cause },
  );
}

/** Returns the network with this id. Throws NETWORK_NOT_FOUND if it does not exist or is being deleted. */
export function networkOf(context: CnmContext, id: Id): NetworkRecord {
  const network = context.tables.networks.get(id);
  if (network === undefined || network.state === "deleting")
    throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
  return network;
}

/** Returns the endpoint with this id. Throws ENDPOINT_NOT_FOUND if it does not exist or is being deleted. */
export function endpointOf({ tables }: CnmContext, id: Id): EndpointRecord {
  const endpoint = tables.endpoints.get(id);
  if (endpoint === undefined || endpoint.state === "deleting")
    throw new WeftError("ENDPOINT_NOT_FOUND", `endpoint ${id} not found`);
  return endpoint;
}

/** Returns the sandbox with this id. Throws SANDBOX_NOT_FOUND if it does not exist or is being deleted. */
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

/** Whether a sandbox of this host is connected to the network, or the host itself: for the routing mesh, or for its own programs. */
export function isOnHost({ tables }: Pick<CnmContext, "tables">, network: Id): boolean {
  if (tables.networks.get(network)?.meshAddresses !== undefined) return true;
  for (const id of tables.endpointsOf(network).values()) {
    const join = tables.endpoints.get(id)?.join;
    if (join?.answer !== undefined && join.leaving !== true) return true;
  }
  return false;
}

/** Returns the attachments of a sandbox in the order in which its endpoints joined. */
export function attachmentsOf({ tables }: CnmContext, sandbox: Id): readonly EndpointAttachment[] {
  return tables.endpointsIn(sandbox).flatMap((endpoint) => {
    const network = tables.networks.get(endpoint.network);
    return network === undefined ? [] : [{ endpoint, network }];
  });
}

/**
 * Calls `allocate`. If it fails because something is in use while deletions are still running, waits for them and tries
 * once more.
 */
export async function allocateOrWait<T>(context: CnmContext, allocate: () => Promise<T>): Promise<T> {
  try {
    return await allocate();
  } catch (error) {
    if (!context.background.busy || !isShortage(error)) throw error;
    await context.background.current();
    return await allocate();
  }
}

/**
 * Removes objects that owners give up. Never rejects, because the deletion is already recorded: `removed` reports every
 * failure. It resolves when the objects are gone from the kernel.
 */
export async function takeDown(
  context: CnmContext,
  changes: Changes,
): Promise<{ readonly removed: Promise<void> }> {
  try {
    return await context.reconciler.takeDown(changes);
  } catch (error) {
    const removed = Promise.reject(error);
    removed.catch(() => {}); // avoids an unhandled rejection when nobody awaits it
    return { removed };
  }
}

/**
 * Resolves when `first` has resolved and the removed objects are gone from the kernel. Rejects when some could not be
 * removed.
 */
export function removedAfter(
  first: Promise<unknown>,
  takenDown: Promise<{ readonly removed: Promise<void> }>,
): Promise<void> {
  const removed = first.then(async () => (await takenDown).removed);
  removed.catch(() => {}); // avoids an unhandled rejection when nobody awaits it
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

/** Whether a change failed and could not be undone completely, so that some of its objects are still in the kernel. */
export function leavesObjectsInKernel(error: unknown): boolean {
  return isWeftError(error, "TEARDOWN");
}
