import {
  addressPart,
  contains,
  type Family,
  type InterfaceAddress,
  type IpAddress,
  isWeftError,
  type MacAddress,
  runAll,
  WeftError,
} from "../../../core/index.ts";
import {
  defaultGatewayName,
  type IpamDriver,
  type IpamOptions,
  macAddressOption,
  type PoolLease,
  requestAddress,
} from "../../ipam/index.ts";
import { type CnmContext, ipamDriverOf } from "../context/context.ts";
import { networkPlan } from "../plans/network-plan.ts";
import { driverOf } from "../plans/view.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord } from "../records/records.ts";

/** Constraints on an endpoint's address allocation. */
export interface AllocationOptions {
  /** A static IP requested by the user. */
  readonly requested?: IpAddress | undefined;
  /** See {@link EndpointOptions.avoidedAddresses}. */
  readonly avoidedAddresses?: readonly IpAddress[] | undefined;
  readonly macAddress?: MacAddress | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Allocates an endpoint address in `family`: the requested one, or else one from the first pool with space.
 * Returns undefined if the IPAM driver does not assign addresses. Throws IPAM errors, ADDRESS_IN_USE
 * (identifying the owner), INVALID_IPAM_CONFIG if no pool contains the requested address, or
 * NO_AVAILABLE_ADDRESSES if all pools are full.
 */
export async function allocateAddress(
  context: Pick<CnmContext, "ipamDrivers" | "tables">,
  network: NetworkRecord,
  family: Family,
  request: AllocationOptions,
): Promise<AddressRecord | undefined> {
  const { requested, avoidedAddresses = [], macAddress: mac, signal } = request;
  const ipam = ipamDriverOf(context, network.ipamDriver);
  const withMac =
    ipam.capabilities.requiresMacAddress && mac !== undefined ? { [macAddressOption]: mac } : {};
  const options = { ...network.ipamOptions, ...withMac };
  const reasons: string[] = [];
  for (const one of network.pools) {
    const { poolId, pool } = one;
    if (one.family !== family || (requested !== undefined && !contains(pool, requested))) continue;
    try {
      const address =
        requested === undefined
          ? await allocateExcept(avoidedAddresses, ipam, one, options, signal)
          : await requestAddress(ipam, one, { address: requested, options }, signal);
      return address === undefined ? undefined : { poolId, address };
    } catch (error) {
      if (requested !== undefined && isWeftError(error, "ADDRESS_IN_USE"))
        throw inUse(context, network, requested, error);
      if (requested !== undefined || !isWeftError(error, "NO_AVAILABLE_ADDRESSES")) throw error;
      // Keep the message from other IPAM drivers, since it may say which hosts hold the addresses.
      if (network.ipamDriver !== "default") reasons.push(`: ${error.message}`);
    }
  }
  if (requested !== undefined) {
    const message = `invalid address ${requested}: It does not belong to any of this network's subnets`;
    throw new WeftError("INVALID_IPAM_CONFIG", message);
  }
  if (avoidedAddresses.length > 0)
    return allocateAddress(context, network, family, { ...request, avoidedAddresses: [] });
  throw new WeftError(
    "NO_AVAILABLE_ADDRESSES",
    `no available IPv${family} addresses on this network's address pools: ${network.name} (${network.id})${reasons.join("")}`,
  );
}

/** Returns the key of an address in {@link CnmContext.reservations}. */
export function reservationKey(network: Pick<NetworkRecord, "id">, address: IpAddress): string {
  return `${network.id} ${address}`;
}

/** Consumes and returns the reservation for the requested address, if there is one. */
export function claimReserved(
  { reservations }: Pick<CnmContext, "reservations">,
  network: NetworkRecord,
  requested: IpAddress | undefined,
): AddressRecord | undefined {
  if (requested === undefined) return undefined;
  const key = reservationKey(network, requested);
  const reserved = reservations.get(key);
  reservations.delete(key);
  return reserved;
}

/** Allocates an address not in `avoided`. IPAM has no exclusion option, so this retries as needed. */
async function allocateExcept(
  avoided: readonly IpAddress[],
  ipam: IpamDriver,
  pool: Pick<PoolLease, "poolId" | "pool">,
  options: IpamOptions,
  signal: AbortSignal | undefined,
): Promise<InterfaceAddress | undefined> {
  const skipped = new Set<InterfaceAddress>();
  try {
    for (;;) {
      const address = await requestAddress(ipam, pool, { options }, signal);
      // Some IPAM drivers always return the same address for a MAC address.
      if (address === undefined || !avoided.includes(addressPart(address)) || skipped.delete(address))
        return address;
      skipped.add(address);
    }
  } finally {
    for (const address of skipped) await ipam.releaseAddress(pool.poolId, addressPart(address));
  }
}

/**
 * Lets a sandbox act as the network's gateway. Returns the requested address if it is a gateway address that
 * neither the host nor another endpoint uses, and undefined otherwise. No lease is needed, because the
 * network already holds one.
 */
export function claimGateway(
  context: CnmContext,
  network: NetworkRecord,
  requested: IpAddress | undefined,
): AddressRecord | undefined {
  if (network.scope === "global") return undefined; // another host may already have assigned the address
  const pool = network.pools.find((one) => requested !== undefined && contains(one.pool, requested));
  const gateways = [pool?.gateway, pool?.auxAddresses[defaultGatewayName[pool.family]]];
  const address = gateways.find((one) => one !== undefined && addressPart(one) === requested);
  if (address === undefined || driverOf(context, network.driver).capabilities.imperative) return undefined;
  const usedByHost = networkPlan(context, network).some(
    ({ object }) => object.kind === "address" && object.address === address,
  );
  const isFree = !usedByHost && ownerOf(context, network, addressPart(address)) === undefined;
  return isFree ? { poolId: "", address } : undefined;
}

/** Returns the endpoint that owns an address on the network, even if it is being deleted. */
function ownerOf(
  { tables }: Pick<CnmContext, "tables">,
  network: NetworkRecord,
  address: IpAddress,
): EndpointRecord | undefined {
  return tables.endpointsOn(network.id).find(({ addresses, linkLocal = [] }) => {
    const all = [...addresses.map((one) => one.address), ...linkLocal];
    return all.some((one) => addressPart(one) === address);
  });
}

/** Builds an ADDRESS_IN_USE error that identifies the address's owner, if known. */
export function inUse(
  context: Pick<CnmContext, "tables">,
  network: NetworkRecord,
  address: IpAddress,
  ipamError?: WeftError,
): WeftError {
  const endpoint = ownerOf(context, network, address);
  const sandbox = endpoint?.join && context.tables.sandboxes.get(endpoint.join.sandbox);
  const reserved = network.pools.flatMap(({ gateway, auxAddresses }) => [
    ["is the network's gateway", gateway] as const,
    ...Object.entries(auxAddresses).map(([name, one]) => [`is auxiliary address ${name}`, one] as const),
  ]);
  const use =
    (sandbox && `belongs to container ${sandbox.containerId}`) ??
    (endpoint && `belongs to endpoint ${endpoint.name}`) ??
    reserved.find(([, one]) => one !== undefined && addressPart(one) === address)?.[0];
  // Include the IPAM error if it comes from a cluster manager, which can name an owner on another host. A
  // local allocator's error (the kind with `details.address`) adds nothing.
  const ipamDetail =
    ipamError === undefined || ipamError.details.address !== undefined ? "" : `: ${ipamError.message}`;
  const detail = use === undefined ? ipamDetail : `: ${address} ${use}`;
  return new WeftError("ADDRESS_IN_USE", `Address already in use${detail}`, { details: { address } });
}

/** Releases every address, even if some fail, then throws any errors. */
export async function releaseAddresses(
  context: CnmContext,
  network: NetworkRecord,
  addresses: readonly AddressRecord[],
): Promise<void> {
  const ipam = ipamDriverOf(context, network.ipamDriver);
  await runAll(
    "release addresses",
    addresses
      .filter(({ poolId }) => poolId !== "")
      .map(
        ({ poolId, address }) =>
          () =>
            ipam.releaseAddress(poolId, addressPart(address)),
      ),
  );
}
