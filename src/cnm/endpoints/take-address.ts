import {
  addressPart,
  contains,
  type Family,
  type InterfaceAddress,
  type IpAddress,
  isWeftError,
  type MacAddress,
  WeftError,
} from "../../core/index.ts";
import {
  defaultGatewayName,
  type IpamDriver,
  type IpamOptions,
  macAddressOption,
  type PoolLease,
  requestAddress,
} from "../../ipam/index.ts";
import { type CnmContext, driverOf, ipamDriverOf } from "../context.ts";
import { networkPlan } from "../plans.ts";
import type { AddressRecord, EndpointRecord, NetworkRecord } from "../records/records.ts";

/** What decides which address an endpoint gets. */
export interface AddressWish {
  /** The address that the user named. */
  readonly named?: IpAddress | undefined;
  /** See {@link EndpointOptions.avoidedAddresses}. */
  readonly avoidedAddresses?: readonly IpAddress[] | undefined;
  readonly macAddress?: MacAddress | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Takes an address of `family` for an endpoint. Without a named one, it comes from the first of the network's pools that
 * has a free one. Returns undefined if the IPAM driver assigns no addresses. Throws the errors of IPAM, ADDRESS_IN_USE
 * with the holder, INVALID_IPAM_CONFIG if no pool contains the named address, and NO_AVAILABLE_ADDRESSES if all pools
 * are full.
 */
export async function takeAddress(
  context: Pick<CnmContext, "ipamDrivers" | "tables">,
  network: NetworkRecord,
  family: Family,
  wish: AddressWish,
): Promise<AddressRecord | undefined> {
  const { named, avoidedAddresses = [], macAddress: mac, signal } = wish;
  const ipam = ipamDriverOf(context, network.ipamDriver);
  const withMac =
    ipam.capabilities.requiresMacAddress && mac !== undefined ? { [macAddressOption]: mac } : {};
  const options = { ...network.ipamOptions, ...withMac };
  const reasons: string[] = [];
  for (const one of network.pools) {
    const { poolId, pool } = one;
    if (one.family !== family || (named !== undefined && !contains(pool, named))) continue;
    try {
      const address =
        named === undefined
          ? await takeAnyExcept(avoidedAddresses, ipam, one, options, signal)
          : await requestAddress(ipam, one, { address: named, options }, signal);
      return address === undefined ? undefined : { poolId, address };
    } catch (error) {
      if (named !== undefined && isWeftError(error, "ADDRESS_IN_USE"))
        throw inUse(context, network, named, error);
      if (named !== undefined || !isWeftError(error, "NO_AVAILABLE_ADDRESSES")) throw error;
      // The built-in driver's addresses are all on this host. Another driver may know who has them.
      if (network.ipamDriver !== "default") reasons.push(`: ${error.message}`);
    }
  }
  if (named !== undefined) {
    const message = `invalid address ${named}: It does not belong to any of this network's subnets`;
    throw new WeftError("INVALID_IPAM_CONFIG", message);
  }
  if (avoidedAddresses.length > 0)
    return takeAddress(context, network, family, { ...wish, avoidedAddresses: [] });
  throw new WeftError(
    "NO_AVAILABLE_ADDRESSES",
    `no available IPv${family} addresses on this network's address pools: ${network.name} (${network.id})${reasons.join("")}`,
  );
}

/** Returns the key of an address in {@link CnmContext.reservations}. */
export function reservationKey(network: Pick<NetworkRecord, "id">, address: IpAddress): string {
  return `${network.id} ${address}`;
}

/** Returns the named address if it is reserved, and ends the reservation. */
export function takeReserved(
  { reservations }: Pick<CnmContext, "reservations">,
  network: NetworkRecord,
  named: IpAddress | undefined,
): AddressRecord | undefined {
  if (named === undefined) return undefined;
  const key = reservationKey(network, named);
  const reserved = reservations.get(key);
  reservations.delete(key);
  return reserved;
}

/** Takes any address of a pool that is not in `avoided`. IPAM drivers cannot be asked for that, so it tries. */
async function takeAnyExcept(
  avoided: readonly IpAddress[],
  ipam: IpamDriver,
  pool: Pick<PoolLease, "poolId" | "pool">,
  options: IpamOptions,
  signal: AbortSignal | undefined,
): Promise<InterfaceAddress | undefined> {
  const aside = new Set<InterfaceAddress>();
  try {
    for (;;) {
      const address = await requestAddress(ipam, pool, { options }, signal);
      // Some IPAM drivers always return the same address for a MAC address.
      if (address === undefined || !avoided.includes(addressPart(address)) || aside.delete(address))
        return address;
      aside.add(address);
    }
  } finally {
    for (const address of aside) await ipam.releaseAddress(pool.poolId, addressPart(address));
  }
}

/**
 * Returns the named address if it is a gateway of the network that the host does not have itself. So a sandbox can be
 * the gateway. The address needs no lease, because the network has one. Returns undefined for other addresses, and if
 * another endpoint has the address.
 */
export function takeGateway(
  context: CnmContext,
  network: NetworkRecord,
  named: IpAddress | undefined,
): AddressRecord | undefined {
  if (network.scope === "global") return undefined; // this host cannot know whether another one has given the address
  const pool = network.pools.find((one) => named !== undefined && contains(one.pool, named));
  const gateways = [pool?.gateway, pool?.auxAddresses[defaultGatewayName[pool.family]]];
  const address = gateways.find((one) => one !== undefined && addressPart(one) === named);
  if (address === undefined || driverOf(context, network.driver).capabilities.imperative) return undefined;
  const isHosts = networkPlan(context, network).some(
    ({ object }) => object.kind === "address" && object.address === address,
  );
  const isFree = !isHosts && holderOf(context, network, addressPart(address)) === undefined;
  return isFree ? { poolId: "", address } : undefined;
}

/**
 * Throws ADDRESS_IN_USE if another endpoint has become the gateway since {@link takeGateway} returned the address for
 * the new endpoint `endpoint`.
 */
export function refuseTakenGateway(
  context: CnmContext,
  network: NetworkRecord,
  { addresses }: Pick<EndpointRecord, "addresses">,
): void {
  const gateway = addresses.find(({ poolId }) => poolId === "");
  const address = gateway && addressPart(gateway.address);
  if (address !== undefined && holderOf(context, network, address) !== undefined)
    throw inUse(context, network, address);
}

/** Returns the endpoint of the network that has the address, even if the endpoint is being deleted. */
function holderOf(
  { tables }: Pick<CnmContext, "tables">,
  network: NetworkRecord,
  address: IpAddress,
): EndpointRecord | undefined {
  return [...tables.endpoints.all()].find(({ network: id, addresses, linkLocal = [] }) => {
    const all = [...addresses.map((one) => one.address), ...linkLocal];
    return id === network.id && all.some((one) => addressPart(one) === address);
  });
}

/** Returns the error for an address that is in use. It names the holder, if it is known. */
export function inUse(
  context: Pick<CnmContext, "tables">,
  network: NetworkRecord,
  address: IpAddress,
  refusal?: WeftError,
): WeftError {
  const endpoint = holderOf(context, network, address);
  const sandbox = endpoint?.join && context.tables.sandboxes.get(endpoint.join.sandbox);
  const reserved = network.pools.flatMap(({ gateway, auxAddresses }) => [
    ["is the network's gateway", gateway] as const,
    ...Object.entries(auxAddresses).map(([name, one]) => [`is auxiliary address ${name}`, one] as const),
  ]);
  const use =
    (sandbox && `belongs to sandbox ${sandbox.containerId}`) ??
    (endpoint && `belongs to endpoint ${endpoint.name}`) ??
    reserved.find(([, one]) => one !== undefined && addressPart(one) === address)?.[0];
  // A cluster's manager knows the holders on other hosts.
  // An allocator reports only `details.address`, which adds nothing to this message.
  const told = refusal === undefined || refusal.details.address !== undefined ? "" : `: ${refusal.message}`;
  const words = use === undefined ? told : `: ${address} ${use}`;
  return new WeftError("ADDRESS_IN_USE", `Address already in use${words}`, { details: { address } });
}
