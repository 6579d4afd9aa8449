import type { Controller, Network } from "../../cnm/index.ts";
import { WeftError } from "../../core/index.ts";

/** Throws CLUSTER_IN_USE if containers of this host are on the cluster's networks, or if the cluster would end. */
export function refuseToLeave(controller: Controller | undefined, isLastManager: boolean): void {
  const refusal = (reason: string) =>
    new WeftError("CLUSTER_IN_USE", `cannot leave the cluster: ${reason}: use --force to leave it anyway`);
  const used = overlaysOf(controller)
    .filter(({ joined }) => joined)
    .map(({ name }) => name);
  if (used.length > 0) throw refusal(`sandboxes on this host use its networks: ${used.join(", ")}`);
  if (isLastManager) throw refusal("this is its last manager, and the cluster ends with it");
}

/** Deletes the cluster's networks from this host, with their endpoints. */
export async function deleteClusterNetworks(controller: Controller | undefined): Promise<void> {
  for (const network of overlaysOf(controller)) {
    for (const endpoint of network.endpoints()) await endpoint.delete({ force: true });
    await network.delete();
  }
}

function overlaysOf(controller: Controller | undefined): readonly Network[] {
  return controller?.networks().filter(({ driver }) => driver === "overlay") ?? [];
}
