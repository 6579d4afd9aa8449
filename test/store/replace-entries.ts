import { deleteInPieces, type Store, type StoreEntry, writeInPieces } from "../../src/store/index.ts";

/** Replaces all entries in a store, simulating a restore from a disk snapshot. */
export async function replaceEntries(store: Store, entries: readonly StoreEntry[]): Promise<void> {
  await deleteInPieces(store);
  await writeInPieces(store, entries);
}
