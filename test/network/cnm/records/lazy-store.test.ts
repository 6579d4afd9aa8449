import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../../src/core/store/index.ts";
import { LazyStore } from "../../../../src/network/cnm/records/lazy-store.ts";
import { TestClock } from "../deterministic.ts";

const keysOf = (store: LazyStore) => Array.from(store.range(""), ({ key }) => key);

test("a failed deferred write is rolled back without affecting other writes", async () => {
  const errors: unknown[] = [];
  const store = new LazyStore(new MemoryStore(), new TestClock(), (error) => errors.push(error));
  store.transactLater((transaction) => transaction.put("before", 1));
  store.transactLater((transaction) => {
    transaction.put("half", 1);
    transaction.put("x".repeat(1600), 1);
  });
  store.transactLater((transaction) => transaction.put("later", 1));
  await store.transact((transaction) => transaction.put("own", 1));
  await store.transact((transaction) => transaction.put("second", 1));
  assert.deepEqual(keysOf(store), ["before", "later", "own", "second"]);
  await store.close();
  assert.equal(errors.length, 1);
  assert.match(String(errors[0]), /invalid store key/);
});

test("keeps deferred writes when a transaction throws", async () => {
  const store = new LazyStore(new MemoryStore(), new TestClock(), assert.ifError);
  store.transactLater((transaction) => transaction.put("deferred", 1));
  await assert.rejects(
    store.transact(() => assert.fail("own")),
    /own/,
  );
  await store.flush();
  assert.deepEqual(keysOf(store), ["deferred"]);
});

test("leaves no timer keeping the process alive when the store is closed on a full disk", async (t) => {
  const disk = new MemoryStore();
  t.mock.method(disk, "transact", () => Promise.reject(new Error("the disk is full")));
  const errors: unknown[] = [];
  const timers: (AbortSignal | undefined)[] = [];
  const sleep = (_ms: number, signal?: AbortSignal) => new Promise<void>(() => timers.push(signal));
  const store = new LazyStore(disk, { now: () => 0, monotonic: () => 0, sleep }, (error) =>
    errors.push(error),
  );
  store.transactLater((transaction) => transaction.put("deferred", 1));
  await store.close();
  assert.deepEqual([errors.length, timers.map((signal) => signal?.aborted)], [1, [true]]);
  assert.throws(() => disk.get("deferred"), /closed/);
});
