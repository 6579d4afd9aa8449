import { deleteInPieces, type Store, type StoreEntry, writeInPieces } from "../../src/store/index.ts";

/** Replaces all entries of a store, as a snapshot of a disk does. */
export async function replaceEntries(store: Store, entries: readonly StoreEntry[]): Promise<void> {
  await deleteInPieces(store);
  await writeInPieces(store, entries);
}
