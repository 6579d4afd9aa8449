import type { ServiceSpec } from "../api/index.ts";
import type { ClusterNetwork } from "../cluster/index.ts";
import { compareGateways } from "../cnm/index.ts";

/**
 * Returns the network of a task's default route. The task answers the outside by this route, so the routing mesh reaches it only
 * there. Undefined if the task has only internal networks.
 */
export function gatewayNetworkOf(
  { Networks }: Pick<ServiceSpec["Sandbox"], "Networks">,
  overlays: readonly ClusterNetwork[],
): ClusterNetwork | undefined {
  const ranks = Networks.flatMap(({ Network, GwPriority = 0 }) => {
    const overlay = overlays.find(({ name }) => name === Network);
    if (overlay === undefined || overlay.internal) return [];
    const families = overlay.subnets.length;
    return [{ overlay, priority: GwPriority, internal: false, families, networkName: Network }];
  });
  return ranks.sort(compareGateways)[0]?.overlay;
}
