import { deleteBatched, type Store, type StoreEntry, writeBatched } from "../../../src/core/store/index.ts";

/** Replaces all entries in a store, simulating a restore from a disk snapshot. */
export async function replaceEntries(store: Store, entries: readonly StoreEntry[]): Promise<void> {
  await deleteBatched(store);
  await writeBatched(store, entries);
}
