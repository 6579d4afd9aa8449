import { addressPart, contains, type InterfaceAddress, WeftError } from "../../core/index.ts";
import type { AddressRequest, IpamDriver, PoolLease } from "./ipam-driver.ts";

/**
 * Requests an address from a pool. Returns undefined if the driver doesn't assign addresses. If the result is
 * outside the pool or isn't the requested address, releases it and throws INVALID_DRIVER_RESPONSE. Driver errors are
 * propagated.
 */
export async function requestAddress(
  driver: IpamDriver,
  { poolId, pool }: Pick<PoolLease, "poolId" | "pool">,
  request: AddressRequest,
  signal?: AbortSignal,
): Promise<InterfaceAddress | undefined> {
  const { address } = await driver.requestAddress(poolId, request, signal);
  if (address === undefined) return undefined;
  const leased = addressPart(address);
  if (contains(pool, leased) && (request.address === undefined || request.address === leased)) return address;
  await driver.releaseAddress(poolId, leased).catch(() => {}); // best effort
  throw new WeftError(
    "INVALID_DRIVER_RESPONSE",
    `IPAM driver ${driver.name} returned address ${address}, expected ${request.address ?? "an address"} in pool ${pool}`,
  );
}
