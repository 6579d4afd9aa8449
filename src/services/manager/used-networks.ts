import { freeAll, type OverlayRecord, overlayTable } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import { gatewayNetworkOf } from "../gateway-network.ts";
import {
  hasEnded,
  mayReturn,
  type ServiceRecord,
  serviceTable,
  taskTable,
  virtualTable,
} from "../records.ts";

/** A network on which a service has its names and VIPs. */
export interface UsedNetwork {
  readonly overlay: OverlayRecord;
  /** Whether the routing mesh leads into this network, because some tasks have their default route there. */
  readonly hasMesh: boolean;
}

/** Returns the networks of a service's configuration and of its tasks. They differ until an update has replaced all tasks. */
export function usedNetworks(reader: StoreReader, { id, spec }: ServiceRecord): readonly UsedNetwork[] {
  const overlays = overlayTable.list(reader);
  const tasks = taskTable.find(reader, "service", id).filter((task) => !hasEnded(task) || mayReturn(task));
  const sandboxes = [spec.Sandbox, ...tasks.map(({ sandbox }) => sandbox)];
  const names = new Set(sandboxes.flatMap(({ Networks }) => Networks.map(({ Network }) => Network)));
  const used = overlays.filter(({ name }) => names.has(name));
  const gateways = new Set(sandboxes.map((sandbox) => gatewayNetworkOf(sandbox, used)));
  return used.map((overlay) => ({ overlay, hasMesh: gateways.has(overlay) }));
}

/** Takes from services what only their ended tasks have needed. Call it in each transaction that may end tasks of them. */
export function leaveUnusedNetworks(transaction: Transaction, services: readonly Id[]): void {
  for (const id of new Set(services)) {
    const service = serviceTable.get(transaction, id);
    if (service === undefined) continue;
    const networks = usedNetworks(transaction, service);
    for (const virtual of virtualTable.list(transaction, id)) {
      const key = `${id}/${virtual.network}`;
      const used = networks.find(({ overlay }) => overlay.id === virtual.network);
      if (used === undefined) {
        virtualTable.delete(transaction, key);
        freeAll(transaction, virtual.network, id);
      } else if (!used.hasMesh && virtual.ports.length > 0)
        virtualTable.put(transaction, key, { ...virtual, ports: [] });
    }
  }
}
