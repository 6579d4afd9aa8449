import { WeftError } from "../../core/index.ts";
import type { Driver, OverlayFacts } from "../../drivers/index.ts";
import type { IpamDriver } from "../../ipam/index.ts";
import type { PluginDrivers } from "../plugin-drivers.ts";

/**
 * Returns a driver for dry runs in place of an imperative driver. It computes the same plans. Calls whose result cannot
 * be known without the real driver throw FEATURE_MISSING.
 */
export function dryRunDriver(driver: Driver): Driver {
  const { name, capabilities } = driver;
  const unknown = async () => {
    throw unplannable(`driver ${name}`);
  };
  const nothing = async () => {};
  return {
    name,
    capabilities,
    ...(driver.activate === undefined ? {} : { activate: driver.activate.bind(driver) }),
    checkNetwork: (network) => driver.checkNetwork(network),
    createNetwork: unknown,
    createEndpoint: unknown,
    join: unknown,
    deleteNetwork: nothing,
    deleteEndpoint: nothing,
    leave: nothing,
    programExternalConnectivity: nothing,
    revokeExternalConnectivity: nothing,
    endpointInfo: (network, endpoint) => driver.endpointInfo(network, endpoint),
    planNetwork: (network) => driver.planNetwork(network),
    planEndpoint: (network, endpoint, join, answer) => driver.planEndpoint(network, endpoint, join, answer),
    ...(driver.underlay === undefined ? {} : { underlay: driver.underlay.bind(driver) }),
    ...(driver.endpointLimit === undefined ? {} : { endpointLimit: driver.endpointLimit.bind(driver) }),
    ...(driver.decidesMac === undefined ? {} : { decidesMac: driver.decidesMac.bind(driver) }),
    ...(driver.parentUse === undefined ? {} : { parentUse: driver.parentUse.bind(driver) }),
    ...(driver.publishing === undefined ? {} : { publishing: driver.publishing.bind(driver) }),
    ...(driver.planPorts === undefined ? {} : { planPorts: driver.planPorts.bind(driver) }),
  };
}

/**
 * Returns an IPAM driver for dry runs in place of one of the embedding program. It cannot allocate and throws
 * FEATURE_MISSING.
 */
export function dryRunIpamDriver(driver: IpamDriver): IpamDriver {
  const unknown = async () => {
    throw unplannable(`IPAM driver ${driver.name}`);
  };
  return {
    name: driver.name,
    ...(driver.activate === undefined ? {} : { activate: driver.activate.bind(driver) }),
    get capabilities() {
      return driver.capabilities;
    },
    get defaultAddressSpaces() {
      return driver.defaultAddressSpaces;
    },
    requestPool: unknown,
    requestAddress: unknown,
    releasePool: async () => {},
    releaseAddress: async () => {},
  };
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
  return {
    node: () => overlay.node(),
    tunnelEnds: () => overlay.tunnelEnds(),
    encryption: () => overlay.encryption(),
    joinNetwork: async () => {
      throw unplannable("the cluster");
    },
    leaveNetwork: () => {},
  };
}

function unplannable(who: string): WeftError {
  return new WeftError(
    "FEATURE_MISSING",
    `a dry run cannot call ${who}, because the call could change something outside weft`,
  );
}
