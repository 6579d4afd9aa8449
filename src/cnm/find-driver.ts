import { isWeftError } from "../core/index.ts";
import type { Driver } from "../drivers/index.ts";
import type { IpamDriver } from "../ipam/index.ts";
import { type CnmContext, throwUnknown } from "./context.ts";
import { replayLeases } from "./recovery/replay-leases.ts";

/**
 * Returns the driver for a new network, which may be a plugin that weft does not know yet. Throws DRIVER_NOT_FOUND and
 * PLUGIN_UNREACHABLE.
 */
export function findDriver({ drivers, plugins }: CnmContext, name: string): Promise<Driver> {
  return found("driver", name, drivers, (one) => plugins?.driver(one));
}

/** The IPAM drivers that were reminded of what they gave before weft started. */
const reminded = new WeakMap<IpamDriver, Promise<void>>();

/** Like {@link findDriver}, for the IPAM driver of a new network or endpoint. */
export async function findIpamDriver(context: CnmContext, name: string): Promise<IpamDriver> {
  const { ipamDrivers, plugins } = context;
  const driver = await found("IPAM driver", name, ipamDrivers, (one) => plugins?.ipamDriver(one));
  if (driver.activate === undefined || !driver.capabilities.requiresRequestReplay) return driver;
  const replay = reminded.get(driver) ?? replayLeases(context, driver);
  reminded.set(driver, replay);
  try {
    await replay;
  } catch (error) {
    reminded.delete(driver);
    throw error;
  }
  return driver;
}

async function found<T extends Pick<Driver, "activate">>(
  what: string,
  name: string,
  known: Map<string, T>,
  pluginOf: (name: string) => T | undefined,
): Promise<T> {
  const driver = known.get(name) ?? pluginOf(name) ?? throwUnknown(what, name, known);
  try {
    await driver.activate?.();
  } catch (error) {
    if (!isWeftError(error, "DRIVER_NOT_FOUND")) throw error;
    throwUnknown(what, name, known, error);
  }
  const first = known.get(name) ?? driver; // another request may have found it meanwhile
  known.set(name, first);
  return first;
}
