// Batched bulk operations on a store. A single large transaction would block the daemon, and etcd would
// reject it.

import { setImmediate } from "node:timers/promises";
import type { Store, StoreWrite } from "./store.ts";

export const entriesPerBatch = 1000;
/** Soft limit on a batch's JSON length. Needed because a single secret can be half a megabyte. */
const charsPerBatch = 1_000_000;

/** Splits writes into batches, yielding to the event loop between them. */
export async function* batchesOf<Write extends StoreWrite>(
  writes: readonly Write[],
): AsyncIterable<readonly Write[]> {
  let [batch, characters]: [Write[], number] = [[], 0];
  for (const write of writes) {
    if (batch.length === entriesPerBatch || characters >= charsPerBatch) {
      yield batch;
      [batch, characters] = [[], 0];
      await setImmediate();
    }
    batch.push(write);
    characters += JSON.stringify(write.value ?? "").length;
  }
  if (batch.length > 0) yield batch;
}

/** Applies writes in batches. Not atomic: an error or crash can leave them partially applied. */
export async function writeBatched(store: Store, writes: readonly StoreWrite[]): Promise<void> {
  for await (const batch of batchesOf(writes))
    await store.transact((transaction) => {
      for (const { key, value } of batch)
        if (value === undefined) transaction.delete(key);
        else transaction.put(key, value);
    });
}

/** Deletes all entries in batches. Not atomic: an error or crash can leave some behind. */
export async function deleteBatched(store: Store): Promise<void> {
  for (;;) {
    const batch = Array.from(store.range("", entriesPerBatch), ({ key }) => ({ key, value: undefined }));
    if (batch.length === 0) return;
    await writeBatched(store, batch);
  }
}
