import { addressPart, newId, WeftError } from "../../../core/index.ts";
import { type AllocatedPool, parseNetworkConfig } from "../../ipam/index.ts";
import type { CnmContext } from "../context/context.ts";
import { findIpamDriver } from "../context/find-driver.ts";
import { withNameLocks } from "../context/locks.ts";
import { networkOwner } from "../plans/owners.ts";
import type { NetworkRecord } from "../records/records.ts";
import type { NetworkOptions } from "./network-options.ts";

/** Placeholder driver for config-only networks. It is never called. */
const noDriver = "null";

/**
 * Creates a config-only network, which stores options but creates nothing on the host. Driver options are
 * validated later, when a network is created from it. Throws NETWORK_CONFIG, INVALID_IPAM_CONFIG,
 * NETWORK_EXISTS or DRIVER_NOT_FOUND.
 */
export async function createConfigNetwork(
  context: CnmContext,
  name: string,
  options: NetworkOptions,
): Promise<NetworkRecord> {
  rejectOperatorFields(options);
  const { ipv4 = true, ipv6 = false, ipam = {} } = options;
  const subnets = ipam.subnets ?? [];
  parseNetworkConfig({ enableIpv4: ipv4, enableIpv6: ipv6, subnets });
  const network: NetworkRecord = {
    id: newId(context.random),
    name,
    driver: noDriver,
    state: "ready",
    created: context.clock.now(),
    scope: "local",
    attachable: false,
    configOnly: true,
    subnets,
    internal: false,
    ipv4,
    ipv6,
    options: { ...options.options },
    labels: { ...options.labels },
    ipamDriver: (await findIpamDriver(context, ipam.driver ?? "default")).name,
    ipamOptions: { ...ipam.options },
    pools: [],
  };
  await withNameLocks(context, "network", [name], async () => {
    context.tables.assertNetworkNameFree(name);
    await context.commit({ networks: [network] });
  });
  return network;
}

function rejectOperatorFields({ internal, attachable, scope, configFrom }: NetworkOptions): void {
  if (internal === true || attachable === true || (scope !== undefined && scope !== "")) {
    throw new WeftError(
      "NETWORK_CONFIG",
      "configuration network can only contain network specific fields. Network operator fields like [ ingress | internal | attachable | scope ] are not supported.",
    );
  }
  if (configFrom !== undefined)
    throw new WeftError(
      "NETWORK_CONFIG",
      "a configuration network cannot depend on another configuration network",
    );
}

/**
 * Calls `create` with the options of the `configFrom` network, which is locked against deletion for the
 * duration. Throws NETWORK_NOT_FOUND or NETWORK_CONFIG.
 */
export function withConfig<T>(
  context: CnmContext,
  options: NetworkOptions,
  create: (complete: NetworkOptions) => Promise<T>,
): Promise<T> {
  if (options.pools === undefined) rejectOverrides(options);
  const { id } = configNetwork(context, options.configFrom ?? "");
  return context.locks.run(networkOwner(id), () => {
    const config = configNetwork(context, options.configFrom ?? ""); // reread under the lock
    if (options.pools !== undefined) {
      assertSameSubnets(config, options.pools);
      return create({
        ...options,
        configFrom: config.name,
        options: { ...options.options, ...config.options },
      });
    }
    return create({
      ...options,
      configFrom: config.name,
      ipv4: config.ipv4,
      ipv6: config.ipv6,
      options: config.options,
      labels: config.labels,
      ipam: {
        driver: config.ipamDriver,
        options: config.ipamOptions,
        subnets: config.subnets ?? [],
      },
    });
  });
}

/**
 * Throws NETWORK_CONFIG if a config-only network's subnets differ from those of the cluster network. The
 * subnets must be the same on every node. A mismatch usually means that the config-only network was meant for
 * another network segment.
 */
function assertSameSubnets(
  { name, ipv4, ipv6, subnets = [] }: NetworkRecord,
  pools: readonly AllocatedPool[],
): void {
  for (const { subnet, gateway } of parseNetworkConfig({ enableIpv4: ipv4, enableIpv6: ipv6, subnets })) {
    const same = pools.find(({ pool }) => pool === subnet);
    if (
      subnet === undefined ||
      (same && (gateway === undefined || gateway === (same.gateway && addressPart(same.gateway))))
    )
      continue;
    throw new WeftError(
      "NETWORK_CONFIG",
      `configuration network ${name} has ${same ? `gateway ${gateway}` : `subnet ${subnet}`}, which does not match the cluster network. Recreate it with driver options only`,
    );
  }
}

function configNetwork({ tables }: CnmContext, name: string): NetworkRecord {
  let network: NetworkRecord | undefined;
  try {
    network = tables.findNetwork(name);
  } catch {
    // Fall through to the more specific error below.
  }
  if (network?.configOnly === true) return network;
  throw new WeftError("NETWORK_NOT_FOUND", `configuration network ${JSON.stringify(name)} does not exist`);
}

function rejectOverrides({ ipv4, ipv6, labels = {}, options = {}, ipam = {} }: NetworkOptions): void {
  const { driver = "default", options: ipamOptions = {}, subnets = [] } = ipam;
  const given = [labels, ipamOptions, subnets].some((one) => Object.keys(one).length > 0);
  if (given || ipv4 === false || ipv6 === true || driver !== "default") {
    throw new WeftError(
      "NETWORK_CONFIG",
      "user-specified configurations are not supported if the network depends on a configuration network",
    );
  }
  if (Object.keys(options).length === 0) return;
  throw new WeftError(
    "NETWORK_CONFIG",
    "network driver options are not supported if the network depends on a configuration network",
  );
}
