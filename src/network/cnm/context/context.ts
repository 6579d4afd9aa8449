import {
  type Clock,
  type Events,
  type Id,
  type IpAddress,
  isWeftError,
  type KeyedBatches,
  type KeyedLock,
  type Random,
  WeftError,
} from "../../../core/index.ts";
import type { HostFacts } from "../../../linux/facts/index.ts";
import type { TcPrograms } from "../../../linux/kernel/index.ts";
import type { Changes, Reconciler } from "../../../linux/reconciler/index.ts";
import type { Driver, DriverOptions, OverlayFacts } from "../../drivers/index.ts";
import type { IpamDriver, PoolId, PoolStatus } from "../../ipam/index.ts";
import type { VipSlots } from "../../load-balancer/index.ts";
import type { HostPorts } from "../../ports/index.ts";
import type { StaleFlows } from "../commit/stale-flows.ts";
import type { EngineDirs } from "../plans/engine-files.ts";
import type { PolicyState } from "../plans/policies/policy-state.ts";
import { type LostPorts, type OtherFirewalls, throwUnknown } from "../plans/view.ts";
import type { PluginDrivers } from "../plugin-drivers.ts";
import type { LazyStore } from "../records/lazy-store.ts";
import type { AddressRecord } from "../records/records.ts";
import type { RootPaths } from "../records/root-dir.ts";
import type { Tables } from "../records/tables.ts";
import type { ControllerEvent } from "./events.ts";
import type { Background, Operations } from "./operations.ts";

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

/** Looks up an IPAM driver. Throws DRIVER_NOT_FOUND. */
export function ipamDriverOf({ ipamDrivers }: Pick<CnmContext, "ipamDrivers">, name: string): IpamDriver {
  return ipamDrivers.get(name) ?? throwUnknown("IPAM driver", name, ipamDrivers);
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
