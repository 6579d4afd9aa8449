import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore, MovableStore, type Store } from "../../src/store/index.ts";

const append = (store: Store, letter: string) =>
  store.transact((transaction) => transaction.put("text", `${transaction.get("text") ?? ""}${letter}`));

test("a move loses no transaction, and watchers hear of each transaction once", async () => {
  const [store, target] = [new MovableStore(new MemoryStore()), new MemoryStore()];
  const heard: unknown[] = [];
  store.watch("", ({ writes }) => heard.push(writes[0]?.value));
  await Promise.all([append(store, "a"), store.moveTo(target, async () => {}), append(store, "b")]);
  await append(store, "c");
  assert.deepEqual([target.get("text"), heard], ["abc", ["a", "ab", "abc"]]);
});

test("the former store stays in use if the move cannot be recorded", async () => {
  const former = new MemoryStore();
  const store = new MovableStore(former);
  const move = store.moveTo(new MemoryStore(), () => Promise.reject(new Error("the disk is full")));
  await Promise.all([assert.rejects(move, /full/), append(store, "a")]);
  assert.equal(former.get("text"), "a");
});
