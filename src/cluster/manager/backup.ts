import { gunzipSync, gzipSync } from "node:zlib";
import { z } from "zod";
import { type Clock, type Id, type Random, WeftError } from "../../core/index.ts";
import { MemoryStore, replaceEntries, type Store, type StoreReader } from "../../store/index.ts";
import { skipAhead } from "./addresses.ts";
import { clusterTable, fabricIn, fabricTable, newSecret, settingsKey } from "./cluster-records.ts";
import { restarted } from "./keyring.ts";
import type { Manager } from "./manager.ts";
import { openKeys } from "./node-keys.ts";
import { notHeardYet, silenceTable, statusOf, statusTables } from "./node-status.ts";
import { removeNode } from "./nodes.ts";
import { nodeTable, overlayTable, removedManagerTable } from "./records.ts";

const format = "weft cluster 2";
const Backup = z.object({
  format: z.literal(format),
  entries: z
    .array(z.object({ key: z.string(), value: z.unknown() }))
    .refine((all) =>
      [clusterTable, fabricTable].every(({ folder }) => all.some(({ key }) => key === folder + settingsKey)),
    ),
});

/** Returns all records of a cluster, secrets included, as compressed JSON. */
export function backupOf(records: StoreReader): Uint8Array {
  return gzipSync(JSON.stringify({ format, entries: [...records.range("")] }));
}

/** Returns a store in memory with the records of a backup. Throws INVALID_REQUEST. */
export async function readBackup(file: Uint8Array): Promise<Store> {
  try {
    const store = new MemoryStore();
    await replaceEntries(
      store,
      Backup.parse(JSON.parse(gunzipSync(file, { maxOutputLength: 2 ** 28 }).toString())).entries,
    );
    return store;
  } catch (cause) {
    throw new WeftError(
      "INVALID_REQUEST",
      "the file is damaged, or is not from weft cluster backup: use another backup",
      { cause },
    );
  }
}

/**
 * Removes the nodes of a backup that had one of `addresses`. A new host has these addresses now, so those nodes are gone, and the new
 * host can take their names.
 */
export function removeNodesAt({ store, tables }: Manager, addresses: readonly string[]): Promise<void> {
  return store.transact((transaction) => {
    for (const { membership: _, ...node } of nodeTable.list(transaction)) {
      if (!addresses.includes(node.address) && !addresses.includes(node.vtep)) continue;
      nodeTable.put(transaction, node.id, node); // a voter cannot be removed
      removeNode(transaction, tables, node.id);
    }
  });
}

/** Changes the records of a backup so that the node `manager` is the only manager. The other managers become workers. */
export function takeOver(store: Store, manager: Id, clock: Clock, random: Random): Promise<void> {
  const now = clock.now();
  return store.transact((transaction) => {
    for (const { membership: _, ...node } of nodeTable.list(transaction)) {
      nodeTable.put(
        transaction,
        node.id,
        node.id === manager
          ? { ...node, role: "manager", membership: { state: "sole" } }
          : { ...node, role: "worker" },
      );
      if (node.role === "manager") removedManagerTable.put(transaction, node.id, true);
      // The node may have a newer certificate than the backup knows, and says again how it is.
      openKeys(transaction, node);
      const status = statusOf(transaction, node.id);
      for (const table of statusTables) table.deleteAll(transaction, node.id);
      if (node.id !== manager)
        silenceTable.put(transaction, node.id, status.state === "down" ? status : notHeardYet);
    }
    removedManagerTable.delete(transaction, manager);
    // The nodes may have got addresses since the backup. A recall makes each node name all addresses that it uses.
    for (const overlay of overlayTable.list(transaction)) {
      overlayTable.put(transaction, overlay.id, { ...overlay, recalls: now });
      skipAhead(transaction, overlay);
    }
    // The nodes may have stopped using the backup's key. With that key again, IPsec would count its packets from 1 a second time.
    const fabric = fabricIn(transaction);
    fabricTable.put(transaction, settingsKey, {
      ...fabric,
      keyring: restarted(newSecret(random), now),
      restored: now,
    });
  });
}
