import type { ServiceSpec } from "../api/index.ts";
import type { ClusterNetwork } from "../cluster/index.ts";
import { compareGateways } from "../cnm/index.ts";

/**
 * Returns the network of a task's default route. The task answers the outside by this route, so the routing mesh reaches it only
 * there. Undefined if the task has only internal networks.
 */
export function gatewayNetworkOf(
  { Networks }: Pick<ServiceSpec["Container"], "Networks">,
  networks: readonly ClusterNetwork[],
): ClusterNetwork | undefined {
  const ranks = Networks.flatMap(({ Network, GwPriority = 0 }) => {
    const network = networks.find(({ name }) => name === Network);
    if (network === undefined || !hasWayOut(network)) return [];
    const families = network.subnets.length;
    return [{ network, priority: GwPriority, internal: false, families, networkName: Network }];
  });
  return ranks.sort(compareGateways)[0]?.network;
}

/** Whether a network gives its sandboxes a default route. A macvlan network knows its router only from the user. */
export function hasWayOut({ internal, driver, subnets }: ClusterNetwork): boolean {
  return !internal && (driver !== "macvlan" || subnets.some(({ gateway }) => gateway !== undefined));
}
