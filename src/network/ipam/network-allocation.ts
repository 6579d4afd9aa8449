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
} from "../../core/index.ts";
import {
  gatewayOption,
  type IpamDriver,
  type IpamOptions,
  type PoolLease,
  requestAddressTypeOption,
} from "./ipam-driver.ts";
import { type AllocatedPool, type NetworkLease, releaseNetwork } from "./ledger.ts";
import { isSizeOnly, type PoolConfig } from "./network-config.ts";
import { requestAddress } from "./request-address.ts";

/** Give up after a driver returns this many overlapping pools. */
const maxPoolAttempts = 256;

export interface NetworkAllocationRequest {
  readonly addressSpace: string;
  /** The network's IPAM options, passed to the driver with each pool request. */
  readonly options: IpamOptions;
  /** Prefixes in use on the host (subnets, name servers), which a driver-chosen pool must not overlap. */
  readonly reserved: readonly Prefix[];
  /** Host route destinations. A driver-chosen pool must not fully contain any of them. */
  readonly routed?: readonly Prefix[];
  /** The result of parseNetworkConfig. */
  readonly pools: readonly PoolConfig[];
  /** Address families that only get a gateway if the user or the IPAM driver specifies one. */
  readonly skipGateway: readonly Family[];
}

/**
 * Allocates a network's pools, gateways and auxiliary addresses from `driver`, rolling everything back on
 * failure. User-specified addresses are requested first, so that the driver can't pick one of them as the
 * gateway.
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
    let gateway = await explicitGateway(draft);
    const auxAddresses = await takeAuxAddresses(draft);
    if (gateway === undefined && !request.skipGateway.includes(config.family)) {
      gateway = await takeGateway(draft, undefined);
    }
    const { family } = config;
    const { poolId, pool, data } = lease;
    const { addressSpace } = request;
    const range = config.ipRange && { subPool: config.ipRange };
    return { family, addressSpace, poolId, pool, ...range, gateway, auxAddresses, data, leases };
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
  /** Collects the addresses allocated so far. */
  readonly leases: NetworkLease[];
  readonly signal: AbortSignal | undefined;
}

/** Returns the gateway specified by the user or returned by the driver with the pool, if any. */
async function explicitGateway(draft: Draft): Promise<InterfaceAddress | undefined> {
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

/** Returns `address` as a /64 if it is link-local and outside the pool. Such addresses need no lease. */
function linkLocalRouter({ lease }: Pick<Draft, "lease">, address: IpAddress): InterfaceAddress | undefined {
  const isOutside = isLinkLocal(address) && !contains(lease.pool, address);
  return isOutside ? interfaceAddress(address, 64) : undefined;
}

function readGateway({ driver, lease }: Draft, text: string): InterfaceAddress {
  try {
    return parseInterfaceAddress(text);
  } catch (error) {
    if (!isWeftError(error)) throw error;
    const message = `IPAM driver ${driver.name} returned an invalid gateway for pool ${lease.pool}: ${error.message}`;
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
    const leased = await requestAddress(driver, lease, wanted, signal);
    if (leased !== undefined) leases.push({ address: addressPart(leased), kind: "gateway" });
    return leased;
  } catch (error) {
    throw wrapError(`failed to allocate gateway (${address ?? ""})`, error);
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
      // The driver never allocates addresses outside its range, so no lease is needed.
      if (isWeftError(error, "ADDRESS_OUT_OF_RANGE")) continue;
      throw wrapError(`failed to allocate secondary ip address (${name}:${address})`, error);
    }
  }
  return Object.fromEntries(taken);
}

/** Prefixes an error's message with the step that failed, preserving its code. */
function wrapError(what: string, error: unknown): WeftError {
  const code = isWeftError(error) ? error.code : "INTERNAL";
  return new WeftError(code, `${what}: ${messageOf(error)}`, { cause: error });
}

/**
 * Requests one pool for a network. A driver-chosen local pool must not overlap prefixes in use on the host.
 *
 * The built-in driver avoids those prefixes itself, but the plugin protocol can't convey them, so we retry
 * until the plugin returns a usable pool. Rejected pools are kept until then, so that the plugin can't return
 * them again. Throws INVALID_DRIVER_RESPONSE after {@link maxPoolAttempts} overlapping pools.
 */
async function requestPool(
  driver: IpamDriver,
  request: NetworkAllocationRequest,
  config: PoolConfig,
  signal: AbortSignal | undefined,
): Promise<PoolLease> {
  const wanted = poolRequest(request, config);
  const dynamic = config.subnet === undefined || isSizeOnly(config.subnet);
  const local = request.addressSpace === driver.defaultAddressSpaces.local;
  const rejected: PoolLease[] = [];
  const release = (leases: readonly PoolLease[]) => releasePools(driver, leases);
  let lease: PoolLease;
  try {
    lease = await driver.requestPool(wanted, signal);
    while (dynamic && local && isInUse(lease.pool, request)) {
      rejected.push(lease);
      if (rejected.length === maxPoolAttempts) {
        const message = `IPAM driver ${driver.name} returned ${maxPoolAttempts} pools that all overlap with host networks`;
        throw new WeftError("INVALID_DRIVER_RESPONSE", message);
      }
      lease = await driver.requestPool(wanted, signal);
    }
  } catch (error) {
    return await rollBack(error, () => release(rejected));
  }
  try {
    await release(rejected);
    return lease;
  } catch (error) {
    return await rollBack(error, () => release([lease]));
  }
}

function releasePools(driver: IpamDriver, leases: readonly PoolLease[]): Promise<void> {
  const steps = leases.map((lease) => () => driver.releasePool(lease.poolId));
  return runAll("releasing overlapping pools", steps);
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

/** Runs `undo` and rethrows `error`. If `undo` also fails, throws TEARDOWN with both errors. */
async function rollBack(error: unknown, undo: () => Promise<void>): Promise<never> {
  try {
    await undo();
  } catch (undoError) {
    throw new WeftError("TEARDOWN", `${messageOf(error)}; rollback also failed: ${messageOf(undoError)}`, {
      cause: new AggregateError([error, undoError]),
    });
  }
  throw error;
}
