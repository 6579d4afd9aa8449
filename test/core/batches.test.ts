import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Batcher, mapBatch } from "../../src/core/index.ts";

test("sends the items of one tick together, without waiting for more", async () => {
  const batches: (readonly number[])[] = [];
  const batcher = new Batcher<number>(async (batch) => batches.push(batch));
  for (const item of [1, 2, 3]) await batcher.add(item, 1);
  await turn();
  await batcher.add(4, 1);
  await turn();
  assert.deepEqual(batches, [[1, 2, 3], [4]]);
});

test("makes the writer wait for a slow reader, even if items only trickle in", async () => {
  const reader = Promise.withResolvers<void>();
  const sizes: number[] = [];
  const batcher = new Batcher<number>((batch) => {
    sizes.push(batch.length);
    return reader.promise;
  });
  let added = 0;
  const write = async () => {
    for (; added < 6; added++, await turn()) await batcher.add(added, 16_384);
  };
  const writing = write();
  for (let turns = 0; turns < 20; turns++) await turn();
  assert.equal(added, 4);
  reader.resolve();
  await writing;
  assert.deepEqual(sizes, [1, 4, 1]);
});

test("reports a failure to send", async () => {
  const batcher = new Batcher<number>(() => Promise.reject(new Error("disk full")));
  await batcher.add(1, 1);
  await turn();
  await assert.rejects(batcher.add(2, 1), /disk full/);
  await assert.rejects(batcher[Symbol.asyncDispose](), /disk full/);
});

test("yields the items before an invalid one, and then its error", () => {
  const batches = mapBatch(["1", "2", "?", "3"], (text) => JSON.parse(text));
  assert.deepEqual(batches.next().value, [1, 2]);
  assert.throws(() => batches.next(), SyntaxError);
});
