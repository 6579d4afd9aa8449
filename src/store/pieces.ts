// Work on all entries of a store. One transaction would block the daemon, and etcd refuses large ones.

import { inSlices } from "../core/index.ts";
import type { Store, StoreWrite } from "./store.ts";

/** The most entries that one such transaction writes. */
export const entriesPerPiece = 1000;

/** Puts and deletes entries, in several transactions. After an error or a crash, the store has some of the writes. */
export async function writeInPieces(store: Store, writes: readonly StoreWrite[]): Promise<void> {
  for await (const piece of inSlices(writes, entriesPerPiece))
    await store.transact((transaction) => {
      for (const { key, value } of piece)
        if (value === undefined) transaction.delete(key);
        else transaction.put(key, value);
    });
}

/** Deletes all entries, in several transactions. After an error or a crash, some may be left. */
export async function deleteInPieces(store: Store): Promise<void> {
  for (;;) {
    const piece = Array.from(store.range("", entriesPerPiece), ({ key }) => ({ key, value: undefined }));
    if (piece.length === 0) return;
    await writeInPieces(store, piece);
  }
}
