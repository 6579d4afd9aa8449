import { deepEqual, type Id, WeftError } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { latestRebalance, rebalanceKey, rebalanceTable } from "../model/rebalance.ts";
import {
  backendKey,
  backendTable,
  serviceTable,
  shortServiceId,
  taskKey,
  taskTable,
  templateTable,
  type UpdateProgress,
} from "../model/records.ts";
import type { Slot } from "../scheduler/slot.ts";
import type { TaskBoard } from "../scheduler/task-board.ts";
import { mountsCopy } from "../storage/pins.ts";
import { changeStorage, withUser, writeStorage } from "../storage/record.ts";
import { deleteService, rollbackService, type ServiceDeps } from "./put-service.ts";
import { leaveUnusedNetworks } from "./used-networks.ts";

/**
 * Writes the results of an orchestration pass to the store. Also releases the templates and networks that
 * earlier passes left unused. Every task change triggers another pass, so cleanup is never missed.
 */
export function writeBoard(transaction: Transaction, board: TaskBoard, deps: ServiceDeps): void {
  for (const service of board.services) {
    pruneTemplates(transaction, board, service);
    leaveUnusedNetworks(transaction, board.index, service);
  }
  writeStorage(transaction, board.storageView.writes);
  for (const [service, update] of board.endedUpdates) writeUpdate(transaction, deps, service, update);
  for (const service of board.expired) deleteService(transaction, service);
  for (const service of board.scheduled) serviceTable.put(transaction, service.id, service);
  if (!deepEqual(board.rebalance, latestRebalance(transaction)))
    rebalanceTable.put(transaction, rebalanceKey, board.rebalance);
  for (const slot of board.slots) {
    if (slot.tasks !== slot.stored) writeTasks(transaction, slot);
    writeBackends(transaction, slot);
  }
}

function pruneTemplates(transaction: Transaction, { index }: TaskBoard, service: Id): void {
  const used = new Set(index.templatesOf(service).map(({ id }) => id));
  for (const { id } of templateTable.list(transaction, shortServiceId(service)))
    if (!used.has(id)) templateTable.delete(transaction, id);
}

function writeUpdate(transaction: Transaction, deps: ServiceDeps, id: Id, update: UpdateProgress): void {
  const service = serviceTable.get(transaction, id);
  if (service === undefined) return;
  // This pass may have restarted the failed task, so keep its networks until the next pass.
  const rollbackDeps = { ...deps, unindexedContainers: [service.spec.Container] };
  try {
    if (update.state === "rolling-back") {
      const restored = rollbackService(transaction, rollbackDeps, service, update);
      // This leaves behind only what the failed tasks wrote.
      changeStorage(transaction, (storage) => {
        for (const { record, user } of storage.usedBy(service.spec.Name))
          if (!user.isFormer && record.directory === undefined && !mountsCopy(restored, record, user))
            storage.update(record, deps.clock.now(), (latest) =>
              withUser(latest, { ...user, isFormer: true }),
            );
      });
    } else serviceTable.put(transaction, id, { ...service, update });
  } catch (error) {
    if (!(error instanceof WeftError)) throw error;
    const message = `${update.message}; rollback failed: ${error.message}`;
    serviceTable.put(transaction, id, { ...service, update: { ...update, state: "paused", message } });
  }
}

function writeTasks(transaction: Transaction, { cluster, stored, tasks }: Slot): void {
  for (const previous of stored)
    if (!tasks.some(({ id, node }) => id === previous.id && node === previous.node))
      taskTable.delete(transaction, taskKey(previous));
  for (const task of tasks.filter((one) => !stored.includes(one))) {
    if (!templateTable.has(transaction, task.spec.template))
      templateTable.put(transaction, task.spec.template, cluster.templateOf(task));
    taskTable.put(transaction, taskKey(task), task);
  }
}

/** Updates per-node backend counts. Always runs, because task status reports change them too. */
function writeBackends(transaction: Transaction, { cluster, stored, tasks }: Slot): void {
  for (const task of new Set([...stored, ...tasks])) {
    const { service, node } = task;
    if (node === undefined) continue;
    const template = cluster.templateOf(task);
    for (const network of template.networks) {
      const [key, counts] = [
        backendKey(network, service, node),
        cluster.load.backends(template, network, node),
      ];
      if (deepEqual(counts, backendTable.get(transaction, key))) continue;
      if (counts === undefined) backendTable.delete(transaction, key);
      else backendTable.put(transaction, key, counts);
    }
  }
}
