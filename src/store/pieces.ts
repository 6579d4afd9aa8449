// Work on all entries of a store. One transaction would block the daemon, and etcd refuses large ones.

import { setImmediate } from "node:timers/promises";
import type { Store, StoreWrite } from "./store.ts";

/** The most entries that one such transaction writes. */
export const entriesPerPiece = 1000;
/** A piece takes no further entry when its values have so many characters as JSON. A secret may have half a megabyte. */
const charactersPerPiece = 1_000_000;

/** Yields writes in pieces. Other work gets its turn between two pieces. */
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

/** Puts and deletes entries, in several transactions. After an error or a crash, the store has some of the writes. */
export async function writeInPieces(store: Store, writes: readonly StoreWrite[]): Promise<void> {
  for await (const piece of piecesOf(writes))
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
