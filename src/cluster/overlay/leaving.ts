import { WeftError } from "../../core/index.ts";
import type { Controller, Network } from "../../network/cnm/index.ts";
import type { NodeLog } from "../node-log.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { builtinDrivers } from "../records/records.ts";

/** Throws CLUSTER_IN_USE if local containers use cluster networks or this is the last manager. */
export function assertCanLeave(
  controller: Controller | undefined,
  isLastManager: boolean,
  records: NodeRecords,
): void {
  const inUse = (reason: string) =>
    new WeftError("CLUSTER_IN_USE", `cannot leave the cluster: ${reason}. Use --force to leave anyway`);
  const used = clusterNetworksOf(controller)
    .filter(({ joined }) => joined)
    .map(({ name }) => name);
  if (used.length > 0) throw inUse(`containers on this host are using cluster networks (${used.join(", ")})`);
  if (!isLastManager) return;
  const leaked = pluginNetworks(records);
  const advice =
    leaked.length === 0
      ? ""
      : `. Remove networks ${leaked.join(", ")} first, or their plugin allocations will leak`;
  throw inUse(`this is the last manager, so leaving would destroy the cluster${advice}`);
}

/** Tells plugins to forget the other nodes, without waiting. Warns about leaked plugin allocations. */
export function notifyPlugins(
  controller: Controller | undefined,
  records: NodeRecords,
  isLastManager: boolean,
  log: NodeLog,
): void {
  const networks = pluginNetworks(records);
  if (isLastManager && networks.length > 0)
    log.warn({ networks }, "cluster destroyed without releasing its networks' plugin allocations");
  controller?.drivers
    .discover(records.hosts.filter(({ isSelf }) => isSelf))
    .catch((error: unknown) =>
      log.warn({ err: error }, "failed to notify a plugin that this host left the cluster"),
    );
}

function pluginNetworks({ networks }: NodeRecords): readonly string[] {
  return networks
    .filter(({ driver, ipam }) => ipam !== undefined || !builtinDrivers.includes(driver))
    .map(({ name }) => name);
}

/** Deletes all cluster networks and their endpoints from this host. */
export async function deleteClusterNetworks(controller: Controller | undefined): Promise<void> {
  for (const network of clusterNetworksOf(controller)) {
    for (const endpoint of network.endpoints()) await endpoint.delete({ force: true });
    await network.delete();
  }
}

/** Returns the cluster networks that exist on this host. */
export function clusterNetworksOf(controller: Controller | undefined): readonly Network[] {
  return controller?.networks().filter((network) => network.info().scope === "global") ?? [];
}
