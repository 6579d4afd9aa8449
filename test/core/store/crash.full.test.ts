import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { LmdbStore, type Schema } from "../../../src/core/store/index.ts";
import { seededFraction } from "../../support/seeded-random.ts";
import { TestProcess } from "./child-process.ts";
import { atEnd } from "./cleanup.ts";
import { assertConsistent } from "./crash-invariant.ts";
import { temporaryDir } from "./temporary-dir.ts";

const schema: Schema = { version: 1, migrations: [] };

describe("kill -9", () => {
  test("killing a writer 200 times never loses an acknowledged commit or leaves a partial one", {
    timeout: 180_000,
  }, async (t) => {
    const path = temporaryDir(t);
    const random = seededFraction(20_261_121);
    let count = 0;
    let unreported = 0;
    let next = new TestProcess(t, "crash-writer", [path]);
    for (let round = 0; round < 200; round++) {
      const writer = next;
      next = new TestProcess(t, "crash-writer", [path]); // spawn early because startup is slow
      const reported = await killAtRandom(writer, random);
      const before = count;
      count = await checkedCount(path, Math.max(before, reported));
      if (count > Math.max(before, reported)) unreported++;
    }
    t.diagnostic(`${count} transactions; ${unreported} kills fell between a commit and its report`);
    assert.ok(count > 1000 && unreported > 5);
  });

  test("a writer killed mid-transaction does not block other writers", {
    timeout: 60_000,
  }, async (t) => {
    const path = temporaryDir(t);
    const store = await LmdbStore.open({ path, schema });
    atEnd(t, () => store.close());
    for (let round = 1; round <= 5; round++) {
      const holder = new TestProcess(t, "lock-holder", [path]);
      await holder.waitForLines(1); // now blocked forever inside its transaction
      let settled = false;
      const mine = store
        .transact((tx) => tx.put("mine", round))
        .then(() => {
          settled = true;
        });
      assert.equal(settled, false);
      await holder.kill();
      await mine;
      assert.deepEqual([...store.range("")], [{ key: "mine", value: round }]);
      assert.equal(store.revision, round);
    }
  });
});

/** Kills the writer after a random delay and returns the last step it acknowledged. */
async function killAtRandom(writer: TestProcess, random: () => number): Promise<number> {
  writer.go();
  await writer.waitForLines(Math.floor(random() * 25));
  const until = process.hrtime.bigint() + BigInt(Math.floor(random() * 1_500_000));
  while (process.hrtime.bigint() < until); // spin for up to 1.5 ms, or about three commits
  await writer.kill();
  return Math.max(0, ...writer.lines.map(Number));
}

async function checkedCount(path: string, reported: number): Promise<number> {
  await using store = await LmdbStore.open({ path, schema });
  return assertConsistent(store, reported);
}
