// A backup can be older than the data: since it was taken, a volume may have moved, or a service may have started
// or switched to another volume. Each node therefore saves the records about its data, and reports them after a restore.
// Until then, no stateful task is placed (scheduler/storage-placement.ts) and no volume is pruned.

import { z } from "zod";
import {
  fabricTable,
  findNode,
  listOf,
  type NodeDeps,
  type NodeJob,
  nodeRoute,
  nodeTable,
  settingsKey,
} from "../../cluster/index.ts";
import { deepEqual } from "../../core/index.ts";
import { Table } from "../../core/store/index.ts";
import {
  changeStorage,
  isCurrent,
  isSameUser,
  type StorageMap,
  StorageRecord,
  storageTable,
  withUser,
} from "../storage/record.ts";
import { awaitsRecovery, recoveryTable, unreportedRestore } from "../storage/recovery.ts";

/** Maximum records in one report. */
const maxRecords = 10_000;
const NodeData = z.object({ Records: listOf(StorageRecord, maxRecords) });

export const savedTable = new Table("storage", NodeData);
const savedKey = "own";

/** Merges a node's records into the restored ones. `Restored` is the time of the restore, in Unix ms. */
export const reportBindings = nodeRoute({
  name: "bindings",
  body: NodeData.extend({ Restored: z.number() }),
  bodyBytes: 4 * 1024 * 1024,
  run: ({ manager, node }, { Restored, Records }) =>
    manager.store.transact((transaction) => {
      if (
        fabricTable.get(transaction, settingsKey)?.restored !== Restored ||
        !awaitsRecovery(transaction, node)
      )
        return;
      const holder = { id: node, hostname: findNode(nodeTable.list(transaction), node).hostname };
      changeStorage(transaction, (storage) => {
        for (const record of Records.filter((one) => one.node.id === node))
          merge(storage, { ...record, node: holder, state: "current" });
      });
      recoveryTable.put(transaction, node, Restored);
    }),
});

/** Adds a record that is newer than the backup. Only the operator may choose between two copies of one storage. */
function merge(storage: StorageMap, reported: StorageRecord): void {
  const known = storage.get(reported.source, reported.node.id);
  if (known !== undefined && known.changed >= reported.changed) return;
  storage.put(known?.state === "disputed" ? { ...reported, state: "disputed" } : reported);
  for (const user of reported.users.filter(({ slot, isFormer }) => slot > 0 && !isFormer))
    for (const { record, user: same } of storage.usedBy(user.service)) {
      const [own, other] = [reported, record].map(({ source, node }) => storage.get(source, node.id));
      if (own === undefined || other === undefined || own === other) continue;
      if (same.isFormer || !isSameUser(same, user)) continue;
      const older = other.changed < own.changed ? other : own;
      if (other.source !== own.source || own.isShared)
        storage.put(withUser(older, { ...user, isFormer: true }));
      else for (const copy of [own, other]) storage.put({ ...copy, state: "disputed" });
    }
}

/** Returns the job that saves this node's records, and reports them after a restore. */
export function bindingRecoveryJob({ records, controller, managers, jobs }: NodeDeps): NodeJob {
  const store = controller.own("services");
  const reporting = jobs.add("volume reports");
  let isReporting = false;
  const report = async (Restored: number, saved: z.infer<typeof NodeData>) => {
    isReporting = true;
    await reporting.attempt(() => managers.call(reportBindings, { ...saved, Restored }));
    isReporting = false;
  };
  const run = async () => {
    const { own } = records;
    if (own === undefined) return;
    const saved = savedTable.get(store, savedKey) ?? { Records: [] };
    const restored = unreportedRestore(records);
    if (restored !== undefined) {
      // Not awaited: the call blocks while there is no quorum, and this job holds the node's update lock.
      if (!isReporting) void report(restored, saved);
      return;
    }
    const current = {
      Records: [...records.all(storageTable).values()].filter(
        (one) => one.node.id === own.id && isCurrent(one),
      ),
    };
    if (!deepEqual(current, saved))
      await store.transact((transaction) => savedTable.put(transaction, savedKey, current));
  };
  return { name: "volume bindings", run };
}
