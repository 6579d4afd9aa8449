import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { CachedStore, MemoryStore, type Transaction } from "../../../src/core/store/index.ts";
import { atEnd } from "./cleanup.ts";
import { testStore } from "./store-compliance.ts";

testStore(
  "CachedStore",
  async (t) => {
    const store = new CachedStore(new MemoryStore());
    atEnd(t, () => store.close());
    return store;
  },
  { sharesCommits: true },
);

/** A store that fails with DISK_FULL when the key `large` is written. */
class NearlyFullStore extends MemoryStore {
  override transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    return super.transact((transaction) => {
      const result = work(transaction);
      if (transaction.get("large") !== undefined) throw new WeftError("DISK_FULL", "the disk is full");
      return result;
    });
  }
}

test("loads existing entries from the backing store and writes through to it", async () => {
  const backing = new MemoryStore();
  await backing.transact((transaction) => transaction.put("old", { n: 1 }));
  const store = new CachedStore(backing);
  assert.equal(store.get("old"), store.get("old"), "repeated reads should return the cached object");
  await store.transact((transaction) => [
    transaction.put("new", transaction.get("old")),
    transaction.delete("old"),
  ]);
  assert.deepEqual([...backing.range("")], [{ key: "new", value: { n: 1 } }]);
});

test("on a nearly full disk, a transaction that does not fit does not fail others in the same batch", async () => {
  const store = new CachedStore(new NearlyFullStore());
  await store.transact((transaction) => transaction.put("old", 1));
  const results = await Promise.allSettled([
    store.transact((transaction) => transaction.put("first", 1)),
    store.transact((transaction) => transaction.put("large", 1)),
    store.transact((transaction) => transaction.get("large")),
    store.transact((transaction) => transaction.delete("old")),
  ]);
  assert.deepEqual(
    results.map((one) => (one.status === "fulfilled" ? one.value : one.reason.code)),
    [undefined, "DISK_FULL", undefined, true],
  );
  assert.deepEqual([...store.range("")], [{ key: "first", value: 1 }]);
});

test("batches concurrent transactions into commits of at most a few hundred writes", async () => {
  const store = new CachedStore(new MemoryStore());
  const sizes: number[] = [];
  store.watch("", ({ writes }) => sizes.push(writes.length));
  const write = (i: number) =>
    store.transact((transaction) => {
      for (let k = 0; k < 40; k++) transaction.put(`${i}/${k}`, k);
    });
  await Promise.all(Array.from({ length: 100 }, (_, i) => write(i)));
  assert.equal(Math.max(...sizes), 520);
});
