// Batched bulk operations on a store. A single large transaction would block the daemon, and etcd would
// reject it.

import { setImmediate } from "node:timers/promises";
import type { Store, StoreWrite } from "./store.ts";

/** Maximum entries per batch. */
export const entriesPerPiece = 1000;
/** Soft limit on a batch's JSON length. Needed because a single secret can be half a megabyte. */
const charactersPerPiece = 1_000_000;

/** Splits writes into batches, yielding to the event loop between them. */
export async function* piecesOf<Write extends StoreWrite>(
  writes: readonly Write[],
): AsyncIterable<readonly Write[]> {
  let [piece, characters]: [Write[], number] = [[], 0];
  for (const write of writes) {
    if (piece.length === entriesPerPiece || characters >= charactersPerPiece) {
      yield piece;
      [piece, characters] = [[], 0];
      await setImmediate();
    }
    piece.push(write);
    characters += JSON.stringify(write.value ?? "").length;
  }
  if (piece.length > 0) yield piece;
}

/** Applies writes in batches. Not atomic: an error or crash can leave them partially applied. */
export async function writeInPieces(store: Store, writes: readonly StoreWrite[]): Promise<void> {
  for await (const piece of piecesOf(writes))
    await store.transact((transaction) => {
      for (const { key, value } of piece)
        if (value === undefined) transaction.delete(key);
        else transaction.put(key, value);
    });
}

/** Deletes all entries in batches. Not atomic: an error or crash can leave some behind. */
export async function deleteInPieces(store: Store): Promise<void> {
  for (;;) {
    const piece = Array.from(store.range("", entriesPerPiece), ({ key }) => ({ key, value: undefined }));
    if (piece.length === 0) return;
    await writeInPieces(store, piece);
  }
}
