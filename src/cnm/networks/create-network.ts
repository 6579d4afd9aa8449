import { type Family, newId, type Prefix, WeftError } from "../../core/index.ts";
import { bridgeOption, type Driver } from "../../drivers/index.ts";
import { type UsedPrefixes, usedPrefixes } from "../../facts/index.ts";
import {
  type AllocatedPool,
  allocateNetwork,
  networkLeases,
  parseNetworkConfig,
  releaseNetwork,
  writeLease,
} from "../../ipam/index.ts";
import {
  allocateOrWait,
  type CnmContext,
  driverOf,
  ipamDriverOf,
  leavesObjectsInKernel,
  networkOwner,
  throwIfAborted,
} from "../context.ts";
import { callDriver, checkedNetworkAnswer, driverNetwork } from "../driver-calls.ts";
import { checkProbeOption, refuseHeldHostAddresses } from "../endpoints/address-conflicts.ts";
import { findDriver, findIpamDriver } from "../find-driver.ts";
import { checkName } from "../names.ts";
import { networkPlan } from "../plans.ts";
import type { NetworkRecord } from "../records/records.ts";
import { nativeDriversLock } from "../recovery/changed-facts.ts";
import { applyFirewallChange } from "../recovery/other-firewalls.ts";
import { namedMachines } from "../sandboxes/named-machines.ts";
import { createConfigNetwork, withConfig } from "./config-networks.ts";
import { finishDeletion } from "./network.ts";
import { type NetworkOptions, scopeOf } from "./network-options.ts";

/** Fields that only the predefined networks have. */
export type OwnNetwork = Pick<NetworkRecord, "predefined" | "settings">;

/**
 * Creates a network: checks the options, allocates subnets, writes the record and changes the host. Throws
 * INVALID_NAME, INVALID_OPTION, INVALID_IPAM_CONFIG, DRIVER_NOT_FOUND, NETWORK_EXISTS, NETWORK_PREDEFINED,
 * POOL_OVERLAP, and errors of the driver and the kernel; then nothing of the network remains.
 */
export async function createNetwork(
  context: CnmContext,
  driverName: string,
  name: string,
  options: NetworkOptions,
): Promise<NetworkRecord> {
  throwIfAborted(options.signal);
  checkName("network", name);
  refusePredefined(context, name, options);
  if (options.configOnly === true) return createConfigNetwork(context, name, options);
  if (options.configFrom === undefined) {
    const all = { ...context.defaultNetworkOptions[driverName], ...options.options };
    return makeNetwork(context, driverName, name, { ...options, options: all });
  }
  return withConfig(context, options, (complete) => makeNetwork(context, driverName, name, complete));
}

/** Like {@link createNetwork}, for a name that is already checked. Also creates the predefined networks. */
export async function makeNetwork(
  context: CnmContext,
  driverName: string,
  name: string,
  options: NetworkOptions,
  own: OwnNetwork = {},
): Promise<NetworkRecord> {
  const driver = await findDriver(context, driverName);
  const scope = options.pools === undefined ? scopeOf(driver, options.scope) : "global";
  const draft = { ...draftNetwork(context, driver, name, options), scope, ...own };
  checkProbeOption(driver, draft.options);
  const { skipGateway, internal: isCutOff = false } = await driver.checkNetwork(driverNetwork(draft));
  if (isCutOff && options.pools !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      `network ${name} would not reach the other nodes: give it, or its configuration network, the option parent=INTERFACE`,
    );
  const internal = isCutOff || draft.internal;
  context.tables.claimNetworkName(name, draft.id);
  try {
    return await context.locks.run(networkOwner(draft.id), () =>
      build(context, driver, { ...draft, internal }, { ...options, skipGateway }),
    );
  } catch (error) {
    context.tables.freeNetworkName(name);
    throw error;
  }
}

/**
 * Throws NETWORK_PREDEFINED for the names of predefined networks, once those exist, and INVALID_OPTION for the option
 * that only the network `bridge` can have.
 */
function refusePredefined({ tables }: CnmContext, name: string, { options = {} }: NetworkOptions): void {
  if (["bridge", "default", "host", "none"].includes(name) && tables.predefined("host") !== undefined) {
    throw new WeftError("NETWORK_PREDEFINED", `operation is not permitted on predefined ${name} network`);
  }
  if (options[bridgeOption.defaultBridge] === undefined) return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid option ${bridgeOption.defaultBridge}: only the predefined network bridge can have it`,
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
    state: "creating",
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
  let network: NetworkRecord = { ...draft, pools };
  let recorded = false;
  try {
    if (driver.capabilities.imperative) {
      await commit(context, network);
      recorded = true;
    }
    network = await callCreateNetwork(context, driver, network, options.signal);
    await refuseHeldHostAddresses(context, driver, network, options.signal);
    await commit(context, network);
    recorded = true;
    await context.reconciler.change(new Map([[networkOwner(network.id), networkPlan(context, network)]]));
  } catch (error) {
    await undoCreation(context, driver, network, recorded, error);
    throw error;
  }
  const ready: NetworkRecord = { ...network, state: "ready" };
  context.tables.networks.set(ready);
  context.store.transactLater((transaction) => context.tables.networks.putReady(transaction, ready.id));
  await applyFirewallChange(context);
  return ready;
}

/**
 * Calls the driver's createNetwork and returns the record with its answer. Native drivers are called one at a time,
 * because each call checks the networks that exist. So two networks that exclude each other never both succeed.
 */
function callCreateNetwork(
  context: CnmContext,
  driver: Driver,
  network: NetworkRecord,
  signal: AbortSignal | undefined,
): Promise<NetworkRecord> {
  const ask = async () => {
    const existing = [...context.tables.networks.all()].filter(
      (other) => other.id !== network.id && !other.configOnly,
    );
    refuseSecondNetwork(driver, existing);
    const others = existing.filter((other) => shareHost(driver, driverOf(context, other.driver)));
    const view = driverNetwork(network);
    const answer = await callDriver(
      driver,
      "createNetwork",
      () => driver.createNetwork(view, others.map(driverNetwork), signal),
      signal,
    );
    const answered = { ...network, answer: checkedNetworkAnswer(driver, answer) };
    context.tables.networks.set(answered);
    return answered;
  };
  if (driver.capabilities.imperative) return ask();
  // One lock for all native drivers, because networks of different drivers can use the same host link.
  return allocateOrWait(context, () => context.locks.run(nativeDriversLock, ask));
}

/** Whether networks of two drivers must not conflict: the host forwards the traffic of both, by the same rules. */
function shareHost(driver: Driver, other: Driver): boolean {
  return driver === other || (driver.capabilities.forwards === true && other.capabilities.forwards === true);
}

function refuseSecondNetwork({ name, capabilities }: Driver, existing: readonly NetworkRecord[]): void {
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

/** Returns what the host and its sandboxes could no longer reach if a network had it. In a cluster, that includes the nodes and their networks. */
function prefixesOfHost({ facts, tables, otherMachines }: CnmContext): UsedPrefixes {
  const named = [...tables.sandboxes.all()].flatMap(namedMachines);
  const { taken, routed } = usedPrefixes(facts, [...otherMachines(), ...named]);
  const ofCluster = [...tables.networks.all()].filter(({ scope }) => scope === "global");
  return { taken: [...taken, ...ofCluster.flatMap(({ pools }) => pools.map(({ pool }) => pool))], routed };
}

/** What {@link freeSubnet} looks for. */
export interface SubnetSearch {
  /** The subnet may not overlap these. */
  readonly except: readonly Prefix[];
  /** Any subnet of a size, such as 0.0.0.0/24. Default: the size that the pools have. */
  readonly pool?: Prefix;
  /** Whether the subnet may be a part of a broad route of the host, if nothing else is free. */
  readonly mayShareRoute: boolean;
}

/** Returns the subnet that the built-in IPAM driver would give next. Throws POOLS_EXHAUSTED. */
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

function commit({ store, tables }: CnmContext, network: NetworkRecord): Promise<void> {
  return store.transact((transaction) => {
    tables.networks.put(transaction, network);
    for (const lease of networkLeases(network.ipamDriver, network.id, network.pools))
      writeLease(transaction, lease);
  });
}

/**
 * Removes a network that could not be created. Failures are reported as events, because the caller gets the error of
 * the creation. A repair or the next start then tries again.
 */
async function undoCreation(
  context: CnmContext,
  driver: Driver,
  network: NetworkRecord,
  recorded: boolean,
  cause: unknown,
): Promise<void> {
  const { tables, store, background } = context;
  const owner = networkOwner(network.id);
  const deleting: NetworkRecord = { ...network, state: "deleting" };
  background.start(owner, async () => {
    if (recorded) {
      tables.networks.set(deleting);
      await store.transact((transaction) => tables.networks.put(transaction, deleting));
    }
    // Some of its objects are still in the kernel, so its subnets stay allocated. A repair or the next start removes
    // the objects.
    if (leavesObjectsInKernel(cause)) throw cause;
    if (recorded || !driver.capabilities.imperative) await finishDeletion(context, deleting, recorded);
    else await releaseNetwork(ipamDriverOf(context, network.ipamDriver), network.pools);
  });
  await background.settled(owner);
}
