import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import {
  checkStore,
  LmdbStore,
  previousFile,
  restoreStore,
  type Schema,
} from "../../../src/core/store/index.ts";
import { expireNextTimer } from "../../support/expire-timer.ts";
import { atEnd } from "./cleanup.ts";
import { smallDisk } from "./small-disk.ts";
import { temporaryDir } from "./temporary-dir.ts";

const schema: Schema = { version: 2, migrations: [{ from: 1, migrate: () => {} }] };

async function openStore(
  t: TestContext,
  path = temporaryDir(t),
  version: Schema = schema,
): Promise<LmdbStore> {
  const store = await LmdbStore.open({ path, schema: version });
  atEnd(t, () => store.close());
  return store;
}

/** Creates a store with `count` entries of about 1 kB each, closes it and returns its path. */
async function filledStore(t: TestContext, count: number, version: Schema = schema): Promise<string> {
  const path = temporaryDir(t);
  const store = await openStore(t, path, version);
  await store.transact((tx) => {
    for (let i = 0; i < count; i++) tx.put(`entry/${i}`, "x".repeat(1000));
  });
  await store.close();
  return path;
}

describe("backup", () => {
  test("takes a consistent snapshot during concurrent commits", async (t) => {
    const store = await openStore(t);
    const put = (value: number) =>
      store.transact((tx) => {
        for (const key of ["a", "b", "c"]) tx.put(key, value);
      });
    await put(0);
    const file = join(temporaryDir(t), "backup");
    const commits = Array.from({ length: 200 }, (_, i) => put(i + 1));
    await store.backup(file);
    await Promise.all(commits);
    assert.equal(statSync(file).mode & 0o777, 0o600);
    const copy = temporaryDir(t);
    await restoreStore(file, { path: copy, schema });
    const restored = await openStore(t, copy);
    assert.equal(restored.get("b"), restored.get("a"));
    assert.equal(restored.get("c"), restored.get("a"));
    assert.equal(restored.revision, Number(restored.get("a")) + 1);
  });

  test("a backup never overwrites an existing file or leaves a partial one", async (t) => {
    const store = await openStore(t, await filledStore(t, 300));
    const dir = smallDisk(t, 64);
    const file = join(dir, "backup");
    await assert.rejects(store.backup(file), {
      code: "DISK_FULL",
      message: /the disk is full\. No data was lost/,
    });
    assert.deepEqual(readdirSync(dir), []);
    writeFileSync(file, "mine");
    const other = await openStore(t);
    await assert.rejects(other.backup(file), { code: "FILE_EXISTS", message: /backup already exists/ });
    assert.deepEqual(readdirSync(dir), ["backup"]);
    assert.equal(readFileSync(file, "utf8"), "mine");
    await assert.rejects(other.backup(join(dir, "no-such-folder", "backup")), { code: "STORE" });
  });
});

describe("checkStore", () => {
  test("an integrity check counts the entries in a database without modifying it", async (t) => {
    const path = await filledStore(t, 7);
    const expected = { schema: 2, revision: 1, entries: 7 };
    const before = readdirSync(path);
    assert.deepEqual(await checkStore({ path, schema }), expected);
    const store = await openStore(t, path);
    const backup = join(temporaryDir(t), "backup");
    await store.backup(backup);
    assert.deepEqual(await checkStore({ path, schema }), expected);
    assert.deepEqual(await checkStore({ path: backup, schema }), expected);
    assert.deepEqual(readdirSync(path), before);
    await store.transact((tx) => tx.put("one more", 1));
  });

  test("an integrity check that times out does not report corruption", async (t) => {
    const path = await filledStore(t, 1);
    expireNextTimer(t, 600_000);
    await assert.rejects(checkStore({ path, schema }), {
      code: "STORE",
      message: /^the store's integrity check timed out/,
    });
  });

  test("an integrity check rejects a corrupt or incompatible database and suggests a fix", async (t) => {
    const path = await filledStore(t, 500);
    const data = join(path, "data.mdb");
    const intact = readFileSync(data);
    const assertFails = async (code: string, message: RegExp) =>
      assert.rejects(checkStore({ path, schema }), { code, message });
    await assert.rejects(checkStore({ path, schema: { version: 1, migrations: [] } }), {
      code: "SCHEMA_NEWER",
      message: /Upgrade to the weft version that wrote it, or later/,
    });
    const damaged = /is corrupt: .*\. Restore from a backup$/;
    truncateSync(data, intact.length / 2);
    await assertFails("STORE", /data\.mdb is truncated\. Restore from a backup$/);
    writeFileSync(data, Buffer.concat([intact.subarray(0, 8192), Buffer.alloc(intact.length - 8192, 0xa5)]));
    await assertFails("STORE", damaged);
    writeFileSync(data, Buffer.from(intact.toString("latin1").replaceAll('"xxxx', "}xxxx"), "latin1"));
    await assertFails("STORE", /the stored value of entry\/0 is not JSON.*\. Restore from a backup$/);
    writeFileSync(data, "no database at all");
    await assertFails("STORE", /data\.mdb is not an LMDB database/);
    writeFileSync(data, "");
    await assertFails("STORE", /is not an LMDB database/);
    await assert.rejects(checkStore({ path: join(path, "nowhere"), schema }), {
      code: "STORE",
      message: /could not be read: ENOENT/,
    });
  });
});

describe("restoreStore", () => {
  test("restoring a backup keeps a copy of the previous database", async (t) => {
    const path = await filledStore(t, 3);
    const store = await openStore(t, path);
    const backup = join(temporaryDir(t), "backup");
    await store.backup(backup);
    await store.transact((tx) => tx.put("later", 1));
    await store.close();
    for (let round = 0; round < 2; round++) {
      assert.deepEqual(await restoreStore(backup, { path, schema }), { schema: 2, revision: 1, entries: 3 });
      assert.deepEqual(readdirSync(path), ["data.mdb", previousFile]);
      assert.equal(statSync(join(path, "data.mdb")).mode & 0o777, 0o600);
      const previous = await checkStore({ path: join(path, previousFile), schema });
      assert.equal(previous.entries, round === 0 ? 4 : 3);
    }
    const restored = await openStore(t, path);
    assert.equal(restored.get("later"), undefined);
    await restored.transact((tx) => tx.put("again", 1));
    assert.equal(restored.revision, 2);
  });

  test("a failed restore leaves the existing database unchanged", async (t) => {
    const dir = smallDisk(t, 256);
    const store = await openStore(t, join(dir, "store"));
    await store.transact((tx) => tx.put("mine", 1));
    await store.close();
    const assertFails = async (from: string, code: string, message: RegExp) => {
      const options = { path: join(dir, "store"), schema };
      await assert.rejects(restoreStore(from, options), { code, message });
      const again = await LmdbStore.open(options);
      assert.equal(again.get("mine"), 1);
      await again.close();
    };
    const large = await filledStore(t, 500);
    await assertFails(large, "STORE", /expected a backup file, not a directory/);
    await assertFails(join(large, "data.mdb"), "DISK_FULL", /the disk is full\. No data was lost/);
    const newer = await filledStore(t, 1, { ...schema, version: 3, migrations: [] });
    await assertFails(join(newer, "data.mdb"), "SCHEMA_NEWER", /only supports up to 2/);
    truncateSync(join(large, "data.mdb"), 40_000);
    await assertFails(join(large, "data.mdb"), "STORE", /is truncated/);
    await assertFails(join(large, "nothing"), "STORE", /could not be restored: ENOENT/);
  });
});
