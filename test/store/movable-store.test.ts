import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore, MovableStore, type Store, writeInPieces } from "../../src/store/index.ts";

const append = (store: Store, letter: string) =>
  store.transact((transaction) => transaction.put("text", `${transaction.get("text") ?? ""}${letter}`));

test("moving to a new backing store loses no transactions and notifies watchers exactly once", async () => {
  const [store, target] = [new MovableStore(new MemoryStore()), new MemoryStore()];
  const heard: unknown[] = [];
  store.watch("", ({ writes }) => heard.push(writes[0]?.value));
  await Promise.all([append(store, "a"), store.moveTo(target, async () => {}), append(store, "b")]);
  await append(store, "c");
  assert.deepEqual([target.get("text"), heard], ["abc", ["a", "ab", "abc"]]);
});

test("keeps using the previous store if the move cannot be recorded", async () => {
  const former = new MemoryStore();
  const store = new MovableStore(former);
  const move = store.moveTo(new MemoryStore(), () => Promise.reject(new Error("the disk is full")));
  await Promise.all([assert.rejects(move, /full/), append(store, "a")]);
  assert.equal(former.get("text"), "a");
});

test("copies a large store in batches without blocking transactions", async () => {
  const [former, target] = [new MemoryStore(), new MemoryStore()];
  await writeInPieces(
    former,
    Array.from({ length: 5500 }, (_, i) => ({ key: `k/${i}`, value: i })),
  );
  await writeInPieces(target, [{ key: "left by a killed move", value: 1 }]);
  const store = new MovableStore(former);
  const pieces: number[] = [];
  const changes: Promise<unknown>[] = [];
  target.watch("k/", ({ writes }) => {
    const count = pieces.push(writes.length);
    if (count < 5)
      changes.push(
        store.transact((transaction) => [
          transaction.delete(`k/${count}`),
          transaction.put(`k/${5500 - count}`, "new"),
        ]),
      );
  });
  await store.moveTo(target, async () =>
    assert.equal(former.get("k/5496"), "new", "the move blocked transactions"),
  );
  await Promise.all(changes);
  assert.deepEqual(pieces, [1000, 1000, 1000, 1000, 1000, 500, 8]);
  assert.deepEqual([...target.range("")], [...former.range("")]);
});
