// A restored backup can be older than the data, so each node reports its own records afterward. See
// volumes/binding-recovery.ts.

import { z } from "zod";
import { ClusterTable, fabricTable, type NodeRecords, settingsKey } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";

/** For each node, the time of the last restore after which it has reported its records, in Unix ms. */
export const recoveryTable = new ClusterTable({
  name: "binding-recovery",
  schema: z.number(),
  audience: "all nodes",
  deleteWithNode: true,
});

/** Whether the cluster was restored from a backup, and a node has yet to say what has changed since. */
export function awaitsRecovery(reader: StoreReader, node: Id): boolean {
  const restored = fabricTable.get(reader, settingsKey)?.restored;
  return restored !== undefined && recoveryTable.get(reader, node) !== restored;
}

/** Like {@link awaitsRecovery}, for this node. Returns the time of the restore, in Unix ms. */
export function unreportedRestore(records: NodeRecords): number | undefined {
  const restored = records.fabric?.restored;
  return records.get(recoveryTable, records.member?.node ?? "") === restored ? undefined : restored;
}
