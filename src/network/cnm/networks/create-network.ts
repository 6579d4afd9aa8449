import { type Family, newId, type Prefix, WeftError } from "../../../core/index.ts";
import { type UsedPrefixes, usedPrefixes } from "../../../linux/facts/index.ts";
import { bridgeOption, type Driver } from "../../drivers/index.ts";
import { type AllocatedPool, allocateNetwork, parseNetworkConfig, releaseNetwork } from "../../ipam/index.ts";
import { leavesObjectsInKernel } from "../commit/apply.ts";
import {
  allocateOrWait,
  type CnmContext,
  finishLater,
  ipamDriverOf,
  throwIfAborted,
} from "../context/context.ts";
import { callDriver, parseNetworkResult } from "../context/driver-calls.ts";
import { findDriver, findIpamDriver } from "../context/find-driver.ts";
import { withNameLocks } from "../context/locks.ts";
import { assertHostAddressesFree, checkProbeOption } from "../endpoints/address-conflicts.ts";
import { nativeDriversLock } from "../host-facts/changed-facts.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { configuredHosts } from "../records/configured-hosts.ts";
import { networkOf } from "../records/lookups.ts";
import { checkName } from "../records/names.ts";
import type { NetworkRecord } from "../records/records.ts";
import { createConfigNetwork, withConfig } from "./config-networks.ts";
import { finishNetwork } from "./delete-network.ts";
import { type NetworkOptions, scopeOf } from "./network-options.ts";

/** Fields that only the predefined networks have. */
export type PredefinedFields = Pick<NetworkRecord, "predefined" | "settings">;

/**
 * Creates a network: validates the options, allocates subnets, writes the record and configures the host.
 * Rolls back on failure. Throws INVALID_NAME, INVALID_OPTION, INVALID_IPAM_CONFIG, DRIVER_NOT_FOUND,
 * NETWORK_EXISTS, NETWORK_PREDEFINED, POOL_OVERLAP, or a driver or kernel error.
 */
export async function createNetwork(
  context: CnmContext,
  driverName: string,
  name: string,
  options: NetworkOptions,
): Promise<NetworkRecord> {
  throwIfAborted(options.signal);
  checkName("network", name);
  rejectPredefined(context, name, options);
  if (options.configOnly === true) return createConfigNetwork(context, name, options);
  if (options.configFrom === undefined) {
    const all = { ...context.defaultNetworkOptions[driverName], ...options.options };
    return makeNetwork(context, driverName, name, { ...options, options: all });
  }
  return withConfig(context, options, (complete) => makeNetwork(context, driverName, name, complete));
}

/** Like {@link createNetwork}, but skips name validation. Also used for predefined networks. */
export async function makeNetwork(
  context: CnmContext,
  driverName: string,
  name: string,
  options: NetworkOptions,
  fields: PredefinedFields = {},
): Promise<NetworkRecord> {
  const driver = await findDriver(context, driverName);
  const scope = options.pools === undefined ? scopeOf(driver, options.scope) : "global";
  const draft = { ...draftNetwork(context, driver, name, options), scope, ...fields };
  checkProbeOption(driver, draft.options);
  const { skipGateway, internal: isIsolated = false } = await driver.checkNetwork(driverNetwork(draft));
  if (isIsolated && options.pools !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      `network ${name} needs a parent interface to reach other nodes. Set the parent=INTERFACE option on it or on its configuration network`,
    );
  const internal = isIsolated || draft.internal;
  return withNameLocks(context, "network", [name], async () => {
    context.tables.assertNetworkNameFree(name);
    return context.locks.run(networkOwner(draft.id), () =>
      build(context, driver, { ...draft, internal }, { ...options, skipGateway }),
    );
  });
}

/**
 * Rejects names and options that are reserved for the predefined networks. Throws NETWORK_PREDEFINED for a
 * name (once those networks exist), or INVALID_OPTION for an option.
 */
function rejectPredefined({ tables }: CnmContext, name: string, { options = {} }: NetworkOptions): void {
  if (["bridge", "default", "host", "none"].includes(name) && tables.predefined("host") !== undefined) {
    throw new WeftError("NETWORK_PREDEFINED", `operation is not permitted on predefined ${name} network`);
  }
  if (options[bridgeOption.defaultBridge] === undefined) return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid option ${bridgeOption.defaultBridge}: reserved for the default bridge network`,
  );
}

function draftNetwork(
  context: CnmContext,
  driver: Driver,
  name: string,
  options: NetworkOptions,
): Omit<NetworkRecord, "scope"> {
  const needsAddresses = driver.capabilities.needsAddresses;
  return {
    id: options.id ?? newId(context.random),
    name,
    driver: driver.name,
    state: "draft",
    created: context.clock.now(),
    attachable: options.attachable ?? false,
    configOnly: false,
    configFrom: options.configFrom,
    internal: options.internal ?? false,
    ipv4: needsAddresses && (options.ipv4 ?? true),
    ipv6: needsAddresses && (options.ipv6 ?? false),
    options: { ...options.options },
    labels: { ...options.labels },
    ipamDriver: needsAddresses ? (options.ipam?.driver ?? "default") : "null",
    ipamOptions: { ...options.ipam?.options },
    pools: [],
  };
}

type BuildOptions = NetworkOptions & { readonly skipGateway: readonly (4 | 6)[] };

async function build(
  context: CnmContext,
  driver: Driver,
  draft: NetworkRecord,
  options: BuildOptions,
): Promise<NetworkRecord> {
  const pools =
    options.pools ?? (driver.capabilities.needsAddresses ? await allocate(context, draft, options) : []);
  const allocated: NetworkRecord = { ...draft, pools };
  try {
    // Recovery must know about a call to a plugin, in case a crash interrupts it.
    if (driver.capabilities.imperative) await context.commit({ networks: [allocated] }, "final");
    const network = await callCreateNetwork(context, driver, allocated, options.signal);
    await assertHostAddressesFree(context, driver, network, options.signal);
    await context.commit({ networks: [{ ...network, state: "creating" }] });
    await context.commit({ networks: [{ ...network, state: "ready" }] }, "deferred");
  } catch (error) {
    await rollBackNetwork(context, allocated, error);
    throw error;
  }
  return networkOf(context, draft.id);
}

/**
 * Calls the driver's createNetwork and returns the record with the result. Calls to built-in drivers are
 * serialized because each one checks the existing networks, so two conflicting networks can never both be
 * created.
 */
function callCreateNetwork(
  context: CnmContext,
  driver: Driver,
  network: NetworkRecord,
  signal: AbortSignal | undefined,
): Promise<NetworkRecord> {
  const create = async () => {
    const existing = [...context.tables.networks.all()].filter(
      (other) => other.id !== network.id && !other.configOnly,
    );
    checkSingleton(driver, existing);
    const others = existing.filter((other) => shareHost(driver, driverOf(context, other.driver)));
    const view = driverNetwork(network);
    const result = await callDriver(
      driver,
      "createNetwork",
      () => driver.createNetwork(view, others.map(driverNetwork), signal),
      signal,
    );
    const created = { ...network, driverState: parseNetworkResult(driver, result) };
    await context.commit({ networks: [created] }, "memory");
    return created;
  };
  if (driver.capabilities.imperative) return create();
  // All built-in drivers share one lock, because their networks can use the same host link.
  return allocateOrWait(context, () => context.locks.run(nativeDriversLock, create));
}

/** Whether two drivers' networks can conflict, because they share the host's forwarding rules. */
function shareHost(driver: Driver, other: Driver): boolean {
  return driver === other || (driver.capabilities.forwards === true && other.capabilities.forwards === true);
}

function checkSingleton({ name, capabilities }: Driver, existing: readonly NetworkRecord[]): void {
  const isSame = ({ driver, state }: NetworkRecord) => driver === name && state !== "deleting";
  if (capabilities.single && existing.some(isSame))
    throw new WeftError("NETWORK_PREDEFINED", `only one instance of "${name}" network is allowed`);
}

async function allocate(
  context: CnmContext,
  draft: NetworkRecord,
  options: BuildOptions,
): Promise<readonly AllocatedPool[]> {
  const ipam = await findIpamDriver(context, draft.ipamDriver);
  const pools = parseNetworkConfig({
    enableIpv4: draft.ipv4,
    enableIpv6: draft.ipv6,
    subnets: options.ipam?.subnets ?? [],
  });
  const { taken, routed } = prefixesOfHost(context);
  return allocateOrWait(context, () =>
    allocateNetwork(
      ipam,
      {
        pools,
        skipGateway: options.skipGateway,
        addressSpace: ipam.defaultAddressSpaces.local,
        options: draft.ipamOptions,
        reserved: taken,
        routed,
      },
      options.signal,
    ),
  );
}

/**
 * Returns the prefixes that a new subnet must not overlap, because the host or its sandboxes need to reach
 * them. In a cluster, this includes node addresses and cluster networks.
 */
function prefixesOfHost({ facts, tables, remoteHosts }: CnmContext): UsedPrefixes {
  const named = [...tables.sandboxes.all()].flatMap(configuredHosts);
  const { taken, routed } = usedPrefixes(facts, [...remoteHosts(), ...named]);
  const globals = [...tables.networks.all()].filter(({ scope }) => scope === "global");
  return { taken: [...taken, ...globals.flatMap(({ pools }) => pools.map(({ pool }) => pool))], routed };
}

/** Search criteria for {@link freeSubnet}. */
export interface SubnetSearch {
  /** Prefixes that the subnet must not overlap. */
  readonly except: readonly Prefix[];
  /** The subnet size as a wildcard prefix, such as 0.0.0.0/24. Default: the pool's configured size. */
  readonly pool?: Prefix;
  /** Whether the subnet may overlap a host route, such as a VPN's, if nothing else is free. */
  readonly mayShareRoute: boolean;
}

/** Returns the subnet that the built-in IPAM driver would allocate next. Throws POOLS_EXHAUSTED. */
export async function freeSubnet(
  context: CnmContext,
  family: Family,
  { except, mayShareRoute, ...size }: SubnetSearch,
): Promise<Prefix> {
  const ipam = ipamDriverOf(context, "default");
  const { taken, routed } = prefixesOfHost(context);
  const exclude = [...taken, ...except, ...(mayShareRoute ? [] : routed)];
  const request = {
    addressSpace: ipam.defaultAddressSpaces.local,
    options: {},
    exclude,
    avoid: routed,
    family,
    ...size,
  };
  const { poolId, pool } = await allocateOrWait(context, () => ipam.requestPool(request));
  await ipam.releasePool(poolId);
  return pool;
}

/**
 * Rolls back a failed network creation. The caller gets the original error, so rollback failures are reported
 * as events and retried on the next repair or startup.
 */
async function rollBackNetwork(context: CnmContext, allocated: NetworkRecord, cause: unknown): Promise<void> {
  const { id, driver, ipamDriver, pools } = allocated;
  const network = context.tables.networks.get(id);
  if (network === undefined && driverOf(context, driver).capabilities.imperative) {
    // The plugin was never called.
    context.background.start(networkOwner(id), () =>
      releaseNetwork(ipamDriverOf(context, ipamDriver), pools),
    );
  } else {
    const committed = context.commit(
      { networks: [{ ...(network ?? allocated), state: "deleting" }] },
      "forced",
    );
    finishLater(context, networkOwner(id), committed, async () => {
      if (leavesObjectsInKernel(cause)) throw cause; // its subnets may still be on an interface
      await finishNetwork(context, id);
    });
  }
  await context.background.settled(networkOwner(id));
}
