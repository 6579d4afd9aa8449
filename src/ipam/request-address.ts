import { addressPart, contains, type InterfaceAddress, WeftError } from "../core/index.ts";
import type { AddressRequest, IpamDriver, PoolLease } from "./ipam-driver.ts";

/**
 * Requests an address of a pool. Returns undefined if the driver gives no addresses. Throws the driver's errors, and
 * INVALID_DRIVER_RESPONSE for an address that was not asked for or is outside the pool. The driver gets such an address back.
 */
export async function requestAddress(
  driver: IpamDriver,
  { poolId, pool }: Pick<PoolLease, "poolId" | "pool">,
  request: AddressRequest,
  signal?: AbortSignal,
): Promise<InterfaceAddress | undefined> {
  const { address } = await driver.requestAddress(poolId, request, signal);
  if (address === undefined) return undefined;
  const given = addressPart(address);
  if (contains(pool, given) && (request.address === undefined || request.address === given)) return address;
  await driver.releaseAddress(poolId, given).catch(() => {}); // the driver may not even know it
  throw new WeftError(
    "INVALID_DRIVER_RESPONSE",
    `IPAM driver ${driver.name} gave address ${address}, where it should be ${request.address ?? "one"} of pool ${pool}`,
  );
}
