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
    new WeftError("CLUSTER_IN_USE", `cannot leave the cluster: ${reason}: use --force to leave it anyway`);
  const used = clusterNetworksOf(controller)
    .filter(({ joined }) => joined)
    .map(({ name }) => name);
  if (used.length > 0) throw inUse(`sandboxes on this host use its networks: ${used.join(", ")}`);
  if (!isLastManager) return;
  const held = pluginNetworks(records);
  const advice =
    held.length === 0
      ? ""
      : `; remove the networks ${held.join(", ")} first, or their plugins keep what they have given`;
  throw inUse(`this is its last manager, and the cluster ends with it${advice}`);
}

/** Notifies plugins in the background that the other hosts are gone. Logs leaked allocations. */
export function notifyPlugins(
  controller: Controller | undefined,
  records: NodeRecords,
  isLastManager: boolean,
  log: NodeLog,
): void {
  const networks = pluginNetworks(records);
  if (isLastManager && networks.length > 0)
    log.warn({ networks }, "the cluster has ended, and plugins keep what they have given to its networks");
  controller?.drivers
    .discover(records.hosts.filter(({ isSelf }) => isSelf))
    .catch((error: unknown) =>
      log.warn({ err: error }, "a plugin has not heard that this host has left its cluster"),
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
