import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore, MovableStore, type Store, writeBatched } from "../../../src/core/store/index.ts";

const append = (store: Store, letter: string) =>
  store.transact((transaction) => transaction.put("text", `${transaction.get("text") ?? ""}${letter}`));

test("migrating to another storage backend loses no concurrent writes", async () => {
  const [store, target] = [new MovableStore(new MemoryStore()), new MemoryStore()];
  const seen: unknown[] = [];
  store.watch("", ({ writes }) => seen.push(writes[0]?.value));
  await Promise.all([append(store, "a"), store.moveTo(target, async () => {}), append(store, "b")]);
  await append(store, "c");
  assert.deepEqual([target.get("text"), seen], ["abc", ["a", "ab", "abc"]]);
});

test("keeps using the old storage backend if a migration fails", async () => {
  const previous = new MemoryStore();
  const store = new MovableStore(previous);
  const move = store.moveTo(new MemoryStore(), () => Promise.reject(new Error("the disk is full")));
  await Promise.all([assert.rejects(move, /full/), append(store, "a")]);
  assert.equal(previous.get("text"), "a");
});

test("copies a large store in batches without blocking transactions", async () => {
  const [previous, target] = [new MemoryStore(), new MemoryStore()];
  await writeBatched(
    previous,
    Array.from({ length: 5500 }, (_, i) => ({ key: `k/${i}`, value: i })),
  );
  await writeBatched(target, [{ key: "left by a killed move", value: 1 }]);
  const store = new MovableStore(previous);
  const batches: number[] = [];
  const changes: Promise<unknown>[] = [];
  target.watch("k/", ({ writes }) => {
    const count = batches.push(writes.length);
    if (count < 5)
      changes.push(
        store.transact((transaction) => [
          transaction.delete(`k/${count}`),
          transaction.put(`k/${5500 - count}`, "new"),
        ]),
      );
  });
  await store.moveTo(target, async () =>
    assert.equal(previous.get("k/5496"), "new", "the move blocked transactions"),
  );
  await Promise.all(changes);
  assert.deepEqual(batches, [1000, 1000, 1000, 1000, 1000, 500, 8]);
  assert.deepEqual([...target.range("")], [...previous.range("")]);
});
