import assert from "node:assert/strict";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { isWeftError } from "../../../src/core/index.ts";
import { LmdbStore, type Schema } from "../../../src/core/store/index.ts";
import { TestProcess } from "./child-process.ts";
import { atEnd } from "./cleanup.ts";
import { smallDisk } from "./small-disk.ts";
import { testStore } from "./store-compliance.ts";
import { temporaryDir } from "./temporary-dir.ts";

const schema: Schema = { version: 1, migrations: [] };

testStore("LmdbStore", async (t) => {
  const store = await LmdbStore.open({ path: temporaryDir(t), schema });
  atEnd(t, () => store.close());
  return store;
});

describe("LmdbStore", () => {
  test("data persists after the database is closed and reopened", async (t) => {
    const path = temporaryDir(t);
    for (let round = 1; round <= 20; round++) {
      const store = await LmdbStore.open({ path, schema });
      assert.equal(store.revision, round - 1);
      assert.equal(store.get("round"), round === 1 ? undefined : round - 1);
      await store.transact((tx) => tx.put("round", round));
      await store.close();
    }
  });

  test("creates database files and directories with owner-only permissions", async (t) => {
    const parent = join(temporaryDir(t), "a.b");
    const path = join(parent, "store.d");
    const umask = process.umask(0);
    atEnd(t, () => process.umask(umask));
    const store = await LmdbStore.open({ path, schema });
    atEnd(t, () => store.close());
    for (const dir of [parent, path]) assert.equal(statSync(dir).mode & 0o777, 0o700);
    for (const file of ["data.mdb", "lock.mdb"]) {
      assert.equal(statSync(join(path, file)).mode & 0o777, 0o600, file);
    }
  });

  test("two handles to the same database see each other's commits", async (t) => {
    const path = temporaryDir(t);
    const stores = [await LmdbStore.open({ path, schema }), await LmdbStore.open({ path, schema })] as const;
    const increments = stores.flatMap((store) =>
      Array.from({ length: 50 }, () => store.transact((tx) => tx.put("n", Number(tx.get("n") ?? 0) + 1))),
    );
    await Promise.all(increments);
    await stores[0].close();
    assert.equal(stores[1].get("n"), 100);
    assert.equal(stores[1].revision, 100);
    await stores[1].close();
  });

  test("a full disk fails the entire commit, and later commits still succeed", async (t) => {
    const program = new TestProcess(t, "full-disk-writer", [temporaryDir(t)], 512);
    assert.equal(await program.wait(), 0);
    const result = JSON.parse(program.lines[0] ?? "null");
    const lost = /^STORE: the store at .* could not commit: Input\/output error$/;
    for (const reason of result.reasons) assert.match(reason, lost);
    assert.deepEqual(result.afterFailure, ["first"]);
    assert.deepEqual([result.revision, result.told, result.unhandled], [2, [1, 2], []]);
  });

  test("rejects writes with DISK_FULL before LMDB runs out of disk space", async (t) => {
    const store = await LmdbStore.open({ path: join(smallDisk(t, 512), "store"), schema });
    atEnd(t, () => store.close());
    const added = Array.from({ length: 50 }, (_, i) =>
      store.transact((tx) => tx.put(`key${i}`, "x".repeat(20_000))),
    );
    const errors = (await Promise.allSettled(added)).flatMap((one) =>
      one.status === "rejected" ? [one.reason] : [],
    );
    assert.ok(errors.length > 0 && errors.length < 50, `${errors.length} of 50 were rejected`);
    for (const error of errors) {
      assert.ok(isWeftError(error, "DISK_FULL"), String(error));
      assert.ok(
        error.cause instanceof Error && "code" in error.cause && error.cause.code === "ENOSPC",
        "the error should not come from LMDB, whose codes are numbers",
      );
    }
  });

  test("gives a clear error if the path is not a directory or the data file is invalid", async (t) => {
    const dir = temporaryDir(t);
    const file = join(dir, "file");
    writeFileSync(file, "hello");
    await assert.rejects(LmdbStore.open({ path: file, schema }), {
      code: "STORE",
      message: /the store at .*file could not be opened: /,
    });
    const assertFails = async (bytes: Buffer, message: RegExp) => {
      writeFileSync(join(dir, "data.mdb"), bytes);
      await assert.rejects(LmdbStore.open({ path: dir, schema }), { code: "STORE", message });
    };
    await assertFails(Buffer.from("no database"), /is not an LMDB database/);
    await assertFails(Buffer.alloc(8192, "no database"), /is not an LMDB database/);
    await assertFails(
      await emptyDataFile(t, (bytes) => bytes.writeUInt16LE(1, 28)),
      /format version 1, expected 2/,
    );
  });

  test("recreates a database whose creation was interrupted", async (t) => {
    const path = temporaryDir(t);
    const cut = (await emptyDataFile(t, (bytes) => bytes.writeBigUInt64LE(0n, 152))).subarray(0, 4096);
    writeFileSync(join(path, "data.mdb"), cut);
    const store = await LmdbStore.open({ path, schema });
    await store.transact((tx) => tx.put("a", 1));
    await store.close();
    const again = await LmdbStore.open({ path, schema });
    assert.equal(again.get("a"), 1);
    await again.close();
  });
});

test("refuses to recreate a truncated database that contains data", async (t) => {
  const path = temporaryDir(t);
  const store = await LmdbStore.open({ path, schema });
  for (let i = 0; i < 20; i++) await store.transact((tx) => tx.put(`n/${i}`, "x".repeat(1000)));
  await store.close();
  const file = join(path, "data.mdb");
  const intact = readFileSync(file);
  for (const bytes of [5000, 4096, 2 * 4096, 3 * 4096]) {
    writeFileSync(file, intact.subarray(0, bytes));
    await assert.rejects(LmdbStore.open({ path, schema }), {
      code: "STORE",
      message: /could not be opened: data\.mdb is truncated\. Restore from a backup/,
    });
    assert.equal(statSync(file).size, bytes);
  }
});

test("rejects a database with overwritten pages instead of treating it as empty", async (t) => {
  const path = temporaryDir(t);
  const store = await LmdbStore.open({ path, schema });
  await store.transact((tx) => tx.put("n", 1));
  await store.close();
  const file = join(path, "data.mdb");
  writeFileSync(file, readFileSync(file).fill(7, 2 * 4096));
  await assert.rejects(LmdbStore.open({ path, schema }), {
    code: "STORE",
    message: /could not be opened: .*database is corrupt.*\. Restore from a backup$/,
  });
});

async function emptyDataFile(t: TestContext, change: (bytes: Buffer) => void): Promise<Buffer> {
  const path = temporaryDir(t);
  const store = await LmdbStore.open({ path, schema });
  await store.close();
  const bytes = readFileSync(join(path, "data.mdb"));
  change(bytes);
  return bytes;
}
