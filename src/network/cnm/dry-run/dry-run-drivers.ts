import { WeftError } from "../../../core/index.ts";
import type { Driver, DriverChanges, OverlayFacts } from "../../drivers/index.ts";
import type { IpamDriver } from "../../ipam/index.ts";
import type { PluginDrivers } from "../plugin-drivers.ts";
import { withOverrides } from "./with-overrides.ts";

const noop = async () => {};

/**
 * Wraps a driver that has side effects, such as a plugin, for use in a dry run. Calls that need a result from
 * the real driver throw FEATURE_MISSING, and the other mutating calls do nothing.
 */
export function dryRunDriver(driver: Driver): Driver {
  const unsupported = unplannable(`driver ${driver.name}`);
  const changes: Required<DriverChanges> = {
    allocateNetwork: unsupported,
    freeNetwork: noop,
    createNetwork: unsupported,
    createEndpoint: unsupported,
    join: unsupported,
    deleteNetwork: noop,
    deleteEndpoint: noop,
    leave: noop,
    programExternalConnectivity: noop,
    revokeExternalConnectivity: noop,
    discover: noop,
  };
  const cluster =
    driver.cluster && withOverrides(driver.cluster, { enterMesh: unsupported, leaveMesh: noop });
  return withOverrides(driver, { ...changes, cluster });
}

/** Wraps a custom IPAM driver for dry runs. Allocation throws FEATURE_MISSING. */
export function dryRunIpamDriver(driver: IpamDriver): IpamDriver {
  const unsupported = unplannable(`IPAM driver ${driver.name}`);
  return withOverrides(driver, {
    requestPool: unsupported,
    requestAddress: unsupported,
    releasePool: noop,
    releaseAddress: noop,
  });
}

export function dryRunPlugins(plugins: PluginDrivers): PluginDrivers {
  return {
    driver: (name) => dryRunDriver(plugins.driver(name)),
    ipamDriver: (name) => dryRunIpamDriver(plugins.ipamDriver(name)),
  };
}

/** Wraps the overlay driver's cluster state for dry runs. Joining another cluster network throws. */
export function dryRunOverlay(overlay: OverlayFacts): OverlayFacts {
  const unsupported = unplannable("the cluster");
  return withOverrides(overlay, { joinNetwork: unsupported, subscribe: unsupported, leaveNetwork: noop });
}

function unplannable(target: string): () => Promise<never> {
  return async () => {
    throw new WeftError(
      "FEATURE_MISSING",
      `cannot call ${target} in a dry run because it could have side effects outside weft`,
    );
  };
}
