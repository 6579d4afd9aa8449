import {
  addressPart,
  contains,
  containsPrefix,
  defaultPrefix,
  type Family,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  isLinkLocal,
  isWeftError,
  lengthOf,
  messageOf,
  overlaps,
  type Prefix,
  parseInterfaceAddress,
  runAll,
  WeftError,
} from "../core/index.ts";
import {
  gatewayOption,
  type IpamDriver,
  type IpamOptions,
  type PoolLease,
  requestAddressTypeOption,
} from "./ipam-driver.ts";
import { type AllocatedPool, type NetworkLease, releaseNetwork } from "./ledger.ts";
import { isAnyOfSize, type PoolConfig } from "./network-config.ts";
import { requestAddress } from "./request-address.ts";

/** The most overlapping pools to accept from a driver before the request fails. */
const maxPoolAttempts = 256;

/** The input of {@link allocateNetwork}. */
export interface NetworkAllocationRequest {
  readonly addressSpace: string;
  /** The network's IPAM options. The driver gets them with each pool request. */
  readonly options: IpamOptions;
  /**
   * Prefixes in use on the host (subnets, name servers). A pool that the driver chooses must not overlap one.
   */
  readonly reserved: readonly Prefix[];
  /** The destinations of the host's routes. A pool that the driver chooses must not cover one. */
  readonly routed?: readonly Prefix[];
  /** The result of parseNetworkConfig. */
  readonly pools: readonly PoolConfig[];
  /** Families that get a gateway only if the user or the IPAM driver names one. */
  readonly skipGateway: readonly Family[];
}

/**
 * Requests all pools, gateways and auxiliary addresses of a network from `driver`. On an error, releases everything
 * that it got so far and throws the error. Requests the addresses that the user names first. Otherwise the driver could
 * choose one of them as the gateway.
 */
export async function allocateNetwork(
  driver: IpamDriver,
  request: NetworkAllocationRequest,
  signal?: AbortSignal,
): Promise<readonly AllocatedPool[]> {
  const done: AllocatedPool[] = [];
  try {
    for (const config of request.pools) done.push(await allocatePool(driver, request, config, signal));
    return done;
  } catch (error) {
    return await rollBack(error, () => releaseNetwork(driver, done));
  }
}

async function allocatePool(
  driver: IpamDriver,
  request: NetworkAllocationRequest,
  config: PoolConfig,
  signal: AbortSignal | undefined,
): Promise<AllocatedPool> {
  const lease = await requestPool(driver, request, config, signal);
  const leases: NetworkLease[] = [];
  const draft = { driver, config, lease, leases, signal };
  try {
    let gateway = await namedGateway(draft);
    const auxAddresses = await takeAuxAddresses(draft);
    if (gateway === undefined && !request.skipGateway.includes(config.family)) {
      gateway = await takeGateway(draft, undefined);
    }
    const { family } = config;
    const { poolId, pool, data } = lease;
    return { family, addressSpace: request.addressSpace, poolId, pool, gateway, auxAddresses, data, leases };
  } catch (error) {
    const partial = { ...lease, family: config.family, addressSpace: request.addressSpace, leases };
    return await rollBack(error, () =>
      releaseNetwork(driver, [{ ...partial, gateway: undefined, auxAddresses: {} }]),
    );
  }
}

interface Draft {
  readonly driver: IpamDriver;
  readonly config: PoolConfig;
  readonly lease: PoolLease;
  /** Gets an entry for each address that the driver gives. */
  readonly leases: NetworkLease[];
  readonly signal: AbortSignal | undefined;
}

/** Returns the gateway that the user named or that the driver returned with the pool, or undefined. */
async function namedGateway(draft: Draft): Promise<InterfaceAddress | undefined> {
  const { config, lease, leases } = draft;
  const chosen = lease.data[gatewayOption];
  if (chosen !== undefined) {
    const gateway = readGateway(draft, chosen);
    leases.push({ address: addressPart(gateway), kind: "gateway" });
    if (config.gateway === undefined || config.gateway === addressPart(gateway)) return gateway;
  }
  if (config.gateway === undefined) return undefined;
  return linkLocalRouter(draft, config.gateway) ?? (await takeGateway(draft, config.gateway));
}

/** Returns the address with its prefix length if it is link-local. It then belongs to no pool and needs no lease. */
function linkLocalRouter({ lease }: Pick<Draft, "lease">, address: IpAddress): InterfaceAddress | undefined {
  const isOutside = isLinkLocal(address) && !contains(lease.pool, address);
  return isOutside ? interfaceAddress(address, 64) : undefined;
}

function readGateway({ driver, lease }: Draft, text: string): InterfaceAddress {
  try {
    return parseInterfaceAddress(text);
  } catch (error) {
    if (!isWeftError(error)) throw error;
    const message = `ipam driver ${driver.name} gave pool ${lease.pool} an invalid gateway: ${error.message}`;
    throw new WeftError("INVALID_DRIVER_RESPONSE", message, { cause: error });
  }
}

async function takeGateway(
  { driver, lease, leases, signal }: Draft,
  address: IpAddress | undefined,
): Promise<InterfaceAddress | undefined> {
  const options = { [requestAddressTypeOption]: gatewayOption };
  try {
    const wanted = address === undefined ? { options } : { address, options };
    const given = await requestAddress(driver, lease, wanted, signal);
    if (given !== undefined) leases.push({ address: addressPart(given), kind: "gateway" });
    return given;
  } catch (error) {
    throw explained(`failed to allocate gateway (${address ?? ""})`, error);
  }
}

async function takeAuxAddresses({
  driver,
  config,
  lease,
  leases,
  signal,
}: Draft): Promise<Readonly<Record<string, InterfaceAddress>>> {
  const taken: [string, InterfaceAddress][] = [];
  for (const [name, address] of Object.entries(config.auxAddresses)) {
    const router = linkLocalRouter({ lease }, address);
    if (router !== undefined) {
      taken.push([name, router]);
      continue;
    }
    if (!contains(lease.pool, address)) {
      throw new WeftError(
        "INVALID_IPAM_CONFIG",
        `auxiliary address: (${name}:${address}) must belong to the master pool: ${lease.pool}`,
      );
    }
    taken.push([name, interfaceAddress(address, lengthOf(lease.pool))]);
    try {
      await requestAddress(driver, lease, { address, options: {} }, signal);
      leases.push({ address, kind: "aux" });
    } catch (error) {
      // The driver never gives out an address outside its range, so no lease is needed.
      if (isWeftError(error, "ADDRESS_OUT_OF_RANGE")) continue;
      throw explained(`failed to allocate secondary ip address (${name}:${address})`, error);
    }
  }
  return Object.fromEntries(taken);
}

/** Adds the failed step to the message of `error`. Keeps the error's code. */
function explained(what: string, error: unknown): WeftError {
  const code = isWeftError(error) ? error.code : "INTERNAL";
  return new WeftError(code, `${what}: ${messageOf(error)}`, { cause: error });
}

/**
 * Requests one pool of a network. A local pool that the driver chooses must not overlap the prefixes in use on the
 * host.
 *
 * The builtin driver avoids these prefixes itself. The plugin protocol cannot carry them, so a plugin is asked again
 * until its pool fits. The overlapping pools are released only then, because the plugin could return them again. Throws
 * INVALID_DRIVER_RESPONSE after {@link maxPoolAttempts} overlapping pools.
 */
async function requestPool(
  driver: IpamDriver,
  request: NetworkAllocationRequest,
  config: PoolConfig,
  signal: AbortSignal | undefined,
): Promise<PoolLease> {
  const wanted = poolRequest(request, config);
  const dynamic = config.subnet === undefined || isAnyOfSize(config.subnet);
  const local = request.addressSpace === driver.defaultAddressSpaces.local;
  const unfit: PoolLease[] = [];
  const giveBack = (leases: readonly PoolLease[]) => releasePools(driver, leases);
  let lease: PoolLease;
  try {
    lease = await driver.requestPool(wanted, signal);
    while (dynamic && local && isInUse(lease.pool, request)) {
      unfit.push(lease);
      if (unfit.length === maxPoolAttempts) {
        const message = `ipam driver ${driver.name} gave ${maxPoolAttempts} pools that overlap networks of the host`;
        throw new WeftError("INVALID_DRIVER_RESPONSE", message);
      }
      lease = await driver.requestPool(wanted, signal);
    }
  } catch (error) {
    return await rollBack(error, () => giveBack(unfit));
  }
  try {
    await giveBack(unfit);
    return lease;
  } catch (error) {
    return await rollBack(error, () => giveBack([lease]));
  }
}

function releasePools(driver: IpamDriver, leases: readonly PoolLease[]): Promise<void> {
  const steps = leases.map((lease) => () => driver.releasePool(lease.poolId));
  return runAll("release of overlapping pools", steps);
}

function poolRequest(
  { addressSpace, options, reserved, routed }: NetworkAllocationRequest,
  config: PoolConfig,
) {
  return {
    addressSpace,
    options,
    exclude: reserved,
    ...(routed && { avoid: routed }),
    family: config.family,
    ...(config.subnet === undefined ? {} : { pool: config.subnet }),
    ...(config.ipRange === undefined ? {} : { subPool: config.ipRange }),
  };
}

function isInUse(pool: Prefix, { reserved, routed = [] }: NetworkAllocationRequest): boolean {
  const everything = containsPrefix(pool, defaultPrefix(4)) || containsPrefix(pool, defaultPrefix(6));
  if (everything) return false;
  return (
    reserved.some((prefix) => overlaps(pool, prefix)) || routed.some((prefix) => containsPrefix(pool, prefix))
  );
}

/** Runs `undo`, then throws `error`. Throws TEARDOWN with both errors when `undo` fails too. */
async function rollBack(error: unknown, undo: () => Promise<void>): Promise<never> {
  try {
    await undo();
  } catch (second) {
    throw new WeftError("TEARDOWN", `${messageOf(error)}; then ${messageOf(second)}`, {
      cause: new AggregateError([error, second]),
    });
  }
  throw error;
}
