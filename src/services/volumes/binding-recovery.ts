// A backup can be older than the data: since it was taken, a volume may have moved, or a service may have started
// or switched to another volume. Each node therefore saves the records about its data, and reports them after a restore.
// Until then, no stateful task is placed (scheduler/replica-data.ts) and no volume is pruned.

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
  awaitsRecovery,
  dataKey,
  dataTable,
  putBinding,
  ReplicaData,
  recoveryTable,
  unreportedRestore,
  VolumeBinding,
  volumeBindingKey,
  volumeBindingTable,
} from "../model/storage.ts";

/** Maximum records of each kind in one report. */
const maxRecords = 10_000;
const NodeData = z.object({
  Bindings: listOf(VolumeBinding, maxRecords),
  Data: listOf(ReplicaData, maxRecords),
});

export const savedTable = new Table("storage", NodeData);
const savedKey = "own";

/** Merges a node's records into the restored ones. `Restored` is the time of the restore, in Unix ms. */
export const reportBindings = nodeRoute({
  name: "bindings",
  body: NodeData.extend({ Restored: z.number() }),
  bodyBytes: 4 * 1024 * 1024,
  run: ({ manager, node }, { Restored, Bindings, Data }) =>
    manager.store.transact((transaction) => {
      if (
        fabricTable.get(transaction, settingsKey)?.restored !== Restored ||
        !awaitsRecovery(transaction, node)
      )
        return;
      const holder = { id: node, hostname: findNode(nodeTable.list(transaction), node).hostname };
      for (const binding of Bindings.filter((one) => one.node.id === node)) {
        const restored = volumeBindingTable.get(
          transaction,
          volumeBindingKey(binding.service, binding.slot, binding.volume),
        );
        putBinding(transaction, merged(restored, { ...binding, node: holder }));
      }
      for (const data of Data.filter((one) => one.node.id === node))
        if (data.changed > (dataTable.get(transaction, dataKey(data))?.changed ?? 0))
          dataTable.put(transaction, dataKey(data), { ...data, node: holder });
      recoveryTable.put(transaction, node, Restored);
    }),
});

/** Notes that a later binding exists. Only the operator may point the restored one at another node. */
function merged(
  restored: VolumeBinding | undefined,
  { supersededBy: _, ...reported }: VolumeBinding,
): VolumeBinding {
  if (restored === undefined) return reported;
  if ((reported.changed ?? 0) <= (restored.changed ?? 0)) return restored;
  if (reported.node.id === restored.node.id) return reported;
  return { ...restored, changed: reported.changed, supersededBy: reported.node };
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
    const saved = savedTable.get(store, savedKey) ?? { Bindings: [], Data: [] };
    const restored = unreportedRestore(records);
    if (restored !== undefined) {
      // Not awaited: the call blocks while there is no quorum, and this job holds the node's update lock.
      if (!isReporting) void report(restored, saved);
      return;
    }
    const current = {
      Bindings: [...records.all(volumeBindingTable).values()]
        .map(({ supersededBy, ...binding }) => ({ ...binding, node: supersededBy ?? binding.node }))
        .filter(({ node }) => node.id === own.id),
      Data: [...records.all(dataTable).values()].filter(({ node }) => node.id === own.id),
    };
    if (!deepEqual(current, saved))
      await store.transact((transaction) => savedTable.put(transaction, savedKey, current));
  };
  return { name: "volume bindings", run };
}
