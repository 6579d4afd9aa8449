import { WeftError } from "../../core/index.ts";
import type { Driver, DriverChanges, OverlayFacts } from "../../drivers/index.ts";
import type { IpamDriver } from "../../ipam/index.ts";
import type { PluginDrivers } from "../plugin-drivers.ts";
import { withOverrides } from "./with-overrides.ts";

const nothing = async () => {};

/**
 * Returns a driver for dry runs in place of an imperative driver. It computes the same plans. Calls whose result cannot
 * be known without the real driver throw FEATURE_MISSING.
 */
export function dryRunDriver(driver: Driver): Driver {
  const unknown = unplannable(`driver ${driver.name}`);
  const changes: Required<DriverChanges> = {
    allocateNetwork: unknown,
    freeNetwork: nothing,
    createNetwork: unknown,
    createEndpoint: unknown,
    join: unknown,
    deleteNetwork: nothing,
    deleteEndpoint: nothing,
    leave: nothing,
    programExternalConnectivity: nothing,
    revokeExternalConnectivity: nothing,
    discover: nothing,
  };
  const cluster = driver.cluster && withOverrides(driver.cluster, { enterMesh: unknown, leaveMesh: nothing });
  return withOverrides(driver, { ...changes, cluster });
}

/**
 * Returns an IPAM driver for dry runs in place of one of the embedding program. It cannot allocate and throws
 * FEATURE_MISSING.
 */
export function dryRunIpamDriver(driver: IpamDriver): IpamDriver {
  const unknown = unplannable(`IPAM driver ${driver.name}`);
  return withOverrides(driver, {
    requestPool: unknown,
    requestAddress: unknown,
    releasePool: nothing,
    releaseAddress: nothing,
  });
}

/** Returns the drivers of plugins for dry runs. */
export function dryRunPlugins(plugins: PluginDrivers): PluginDrivers {
  return {
    driver: (name) => dryRunDriver(plugins.driver(name)),
    ipamDriver: (name) => dryRunIpamDriver(plugins.ipamDriver(name)),
  };
}

/** Returns the facts of the overlay driver for dry runs. This host cannot join further networks of the cluster. */
export function dryRunOverlay(overlay: OverlayFacts): OverlayFacts {
  const unknown = unplannable("the cluster");
  return withOverrides(overlay, { joinNetwork: unknown, hearOf: unknown, leaveNetwork: nothing });
}

function unplannable(who: string): () => Promise<never> {
  return async () => {
    throw new WeftError(
      "FEATURE_MISSING",
      `a dry run cannot call ${who}, because the call could change something outside weft`,
    );
  };
}
