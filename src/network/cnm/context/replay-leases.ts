import { isWeftError, WeftError } from "../../../core/index.ts";
import {
  gatewayOption,
  type IpamDriver,
  leasesOf,
  requestAddress,
  requestAddressTypeOption,
} from "../../ipam/index.ts";
import { networkOwner } from "../plans/owners.ts";
import type { NetworkRecord } from "../records/records.ts";
import type { CnmContext } from "./context.ts";

/**
 * Replays all pool and address requests to an IPAM driver that loses its state on restart
 * (requiresRequestReplay). Rejections are only reported as events, since the driver may still have the lease.
 * Throws PLUGIN_UNREACHABLE.
 */
export async function replayLeases(context: CnmContext, driver: IpamDriver): Promise<void> {
  for (const network of [...context.tables.networks.all()]) {
    if (network.ipamDriver !== driver.name || network.configOnly || network.state === "deleting") continue;
    try {
      await replayNetwork(context, driver, network);
    } catch (error) {
      if (isWeftError(error, "PLUGIN_UNREACHABLE")) throw error;
      context.events.emit({ event: "restore-failed", what: networkOwner(network.id), error });
    }
  }
}

async function replayNetwork(
  { store }: CnmContext,
  driver: IpamDriver,
  network: NetworkRecord,
): Promise<void> {
  const { ipamOptions } = network;
  for (const { family, addressSpace, poolId, pool, subPool } of network.pools) {
    const request = {
      family,
      addressSpace,
      pool,
      ...(subPool && { subPool }),
      options: ipamOptions,
      exclude: [],
    };
    const lease = await driver.requestPool(request);
    if (lease.poolId !== poolId)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `IPAM driver ${driver.name} changed the ID of pool ${pool} from ${poolId} to ${lease.poolId}`,
      );
    for (const { address, kind } of [...leasesOf(store, driver.name, poolId)]) {
      const options = kind === "gateway" ? { [requestAddressTypeOption]: gatewayOption } : ipamOptions;
      await requestAddress(driver, lease, { address, options });
    }
  }
}
