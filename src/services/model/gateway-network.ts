import type { ServiceSpec } from "../../api/index.ts";
import type { ClusterNetwork } from "../../cluster/index.ts";
import { compareGateways } from "../../network/cnm/index.ts";

/**
 * Returns the network that provides a task's default route, or undefined if all are internal. Replies to
 * external clients take this route, so the routing mesh must use the same network.
 */
export function gatewayNetworkOf(
  { Networks }: Pick<ServiceSpec["Container"], "Networks">,
  networks: readonly ClusterNetwork[],
): ClusterNetwork | undefined {
  const ranks = Networks.flatMap(({ Network, GwPriority = 0 }) => {
    const network = networks.find(({ name }) => name === Network);
    if (network === undefined || !hasDefaultRoute(network)) return [];
    const families = network.subnets.length;
    return [{ network, priority: GwPriority, internal: false, families, networkName: Network }];
  });
  return ranks.sort(compareGateways)[0]?.network;
}

/** Whether a network provides a default route. For macvlan, the user must specify a gateway. */
export function hasDefaultRoute({ internal, driver, subnets }: ClusterNetwork): boolean {
  return !internal && (driver !== "macvlan" || subnets.some(({ gateway }) => gateway !== undefined));
}
