import type { TaskContainer } from "../../api/index.ts";
import { type ClusterNetwork, freeAll, networkTable } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { hasMeshPorts } from "../../network/load-balancer/index.ts";
import { gatewayNetworkOf } from "../model/gateway-network.ts";
import { type ServiceRecord, serviceTable, virtualTable } from "../model/records.ts";
import type { TaskIndex } from "../scheduler/task-index.ts";

/** A network on which a service has DNS names and VIPs. */
export interface UsedNetwork {
  readonly network: ClusterNetwork;
  /** Whether the routing mesh uses this network. True if it provides any task's default route. */
  readonly hasMesh: boolean;
}

/** Returns the networks used by a service's spec or its live tasks, which can differ mid-update. */
export function usedNetworks(
  networks: readonly ClusterNetwork[],
  index: TaskIndex,
  { id, spec, update, previous }: ServiceRecord,
  unindexed: readonly TaskContainer[] = [],
): readonly UsedNetwork[] {
  const containers = [
    spec.Container,
    ...unindexed,
    // While an update is paused, tasks restart with the previous configuration.
    ...(update?.state === "paused" && previous ? [previous.spec.Container] : []),
    ...index.templatesOf(id, { onlyLive: true }).map(({ container }) => container),
  ];
  const names = new Set(containers.flatMap(({ Networks }) => Networks.map(({ Network }) => Network)));
  const used = networks.filter(({ name }) => names.has(name));
  const gateways = new Set(containers.map((container) => gatewayNetworkOf(container, used)));
  return used.map((network) => ({
    network,
    hasMesh: gateways.has(network) && network.driver === "overlay",
  }));
}

/** Releases a service's VIPs and mesh ports on networks that its tasks no longer need. */
export function leaveUnusedNetworks(transaction: Transaction, index: TaskIndex, id: Id): void {
  const service = serviceTable.get(transaction, id);
  if (service === undefined) return;
  const virtuals = virtualTable.list(transaction, id);
  const all = virtuals.flatMap(({ network }) => networkTable.get(transaction, network) ?? []);
  const networks = usedNetworks(all, index, service);
  for (const virtual of virtuals) {
    const key = `${id}/${virtual.network}`;
    const used = networks.find(({ network }) => network.id === virtual.network);
    if (used === undefined) {
      virtualTable.delete(transaction, key);
      freeAll(transaction, virtual.network, id);
    } else if (!used.hasMesh && hasMeshPorts(virtual)) {
      virtualTable.put(transaction, key, { ...virtual, ports: [] });
    }
  }
}
