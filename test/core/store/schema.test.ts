import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import {
  checkStore,
  LmdbStore,
  type Migration,
  restoreStore,
  type Schema,
} from "../../../src/core/store/index.ts";
import { TestProcess } from "./child-process.ts";
import { crashingMigrations } from "./migration-crasher.ts";
import { smallDisk } from "./small-disk.ts";
import { temporaryDir } from "./temporary-dir.ts";

const version1: Schema = { version: 1, migrations: [] };

/** Returns a migration that appends its target version to every record. */
const append = (from: number): Migration => ({
  from,
  migrate(tx) {
    for (const { key, value } of tx.range("n/")) tx.put(key, `${value}${from + 1}`);
  },
});

const version2: Schema = { version: 2, migrations: [append(1)] };

describe("schema versioning", () => {
  test("creates a new store at the current version without running migrations", async (t) => {
    const path = temporaryDir(t);
    const never: Migration = { from: 1, migrate: () => assert.fail("nothing to migrate") };
    for (let i = 0; i < 2; i++) {
      const store = await LmdbStore.open({ path, schema: { version: 2, migrations: [never] } });
      assert.equal(store.revision, 0);
      await store.close();
    }
  });

  test("runs each migration once, in order, on an older store", async (t) => {
    const path = temporaryDir(t);
    await fill(path);
    const schema: Schema = { version: 4, migrations: [append(3), append(1), append(2)] };
    for (let i = 0; i < 2; i++) {
      const store = await LmdbStore.open({ path, schema });
      assert.deepEqual(
        [...store.range("")],
        [
          { key: "n/1", value: "1234" },
          { key: "n/2", value: "1234" },
        ],
      );
      assert.equal(store.revision, 2);
      await store.close();
    }
  });

  test("rejects a store with a newer schema and leaves it unchanged", async (t) => {
    const path = temporaryDir(t);
    await fill(path, { version: 7, migrations: [] });
    const before = fingerprint(path);
    await assert.rejects(LmdbStore.open({ path, schema: version1 }), {
      code: "SCHEMA_NEWER",
      kind: "Unavailable",
      message: /format 7, but this build only supports up to 1/,
      details: { stored: 7, supported: 1 },
    });
    assert.deepEqual(fingerprint(path), before);
    const store = await LmdbStore.open({ path, schema: { version: 7, migrations: [] } });
    assert.equal(store.get("n/1"), "1");
    await store.close();
  });

  test("runs no schema migrations if an intermediate migration is missing", async (t) => {
    const path = temporaryDir(t);
    await fill(path);
    const schema: Schema = { version: 3, migrations: [append(1)] };
    const before = fingerprint(path);
    await assert.rejects(LmdbStore.open({ path, schema }), {
      code: "SCHEMA_TOO_OLD",
      message: /has format 1, from a development build/,
    });
    assert.deepEqual(fingerprint(path), before);
  });

  const unreadable = () => assert.fail("a record it cannot read");
  for (const [name, schema] of Object.entries({
    "a later step throws": { version: 3, migrations: [append(1), { from: 2, migrate: unreadable }] },
    "the result is invalid": { version: 3, migrations: [append(1), append(2)], verify: unreadable },
  }))
    test(`changes nothing if ${name}`, async (t) => {
      const path = temporaryDir(t);
      await fill(path);
      const before = fingerprint(path);
      const error = {
        code: "STORE",
        message: /from format 1 to 3: a record it cannot read. Nothing was changed/,
      };
      await assert.rejects(checkStore({ path, schema }), error);
      await assert.rejects(LmdbStore.open({ path, schema }), error);
      assert.deepEqual(fingerprint(path), before);
    });

  test("a check migrates only in memory", async (t) => {
    const path = temporaryDir(t);
    await fill(path);
    const before = fingerprint(path);
    const verified = [];
    const verify = (records) => verified.push(records.get("n/1"));
    assert.equal((await checkStore({ path, schema: { ...version2, verify } })).schema, 1);
    assert.deepEqual([verified, fingerprint(path)], [["12"], before]);
  });

  test("keeps a copy that the previous version restores, until it is erased", async (t) => {
    const [path, restored] = [temporaryDir(t), temporaryDir(t)];
    await fill(path);
    await using store = await LmdbStore.open({ path, schema: version2 });
    await restoreStore(join(path, "data.mdb.before-migration"), { path: restored, schema: version1 });
    await using previous = await LmdbStore.open({ path: restored, schema: version1 });
    assert.deepEqual([store.get("n/1"), previous.get("n/1")], ["12", "1"]);
    store.eraseMigrationCopy();
    assert.deepEqual(readdirSync(path), ["data.mdb", "lock.mdb"]);
  });

  test("changes nothing if the disk has no space for the copy", async (t) => {
    const disk = smallDisk(t, 4096);
    const path = join(disk, "store");
    await fill(path);
    writeFileSync(join(disk, "filler"), Buffer.alloc(3200 * 1024));
    const before = fingerprint(path);
    const error = { code: "DISK_FULL", message: /Nothing was changed. Free up \d/ };
    await assert.rejects(checkStore({ path, schema: version2 }), error);
    await assert.rejects(LmdbStore.open({ path, schema: version2 }), error);
    assert.deepEqual(fingerprint(path), before);
    rmSync(join(disk, "filler"));
    await using store = await LmdbStore.open({ path, schema: version2 });
    assert.equal(store.get("n/1"), "12");
  });

  for (const moment of ["migrating", "copying", "writing"])
    test(`starts over if the process is killed while ${moment}`, async (t) => {
      const path = temporaryDir(t);
      await fill(path);
      assert.equal(await new TestProcess(t, "migration-crasher", [path, moment]).wait(), "SIGKILL");
      assert.deepEqual(await checkStore({ path, schema: version1 }), { schema: 1, revision: 1, entries: 2 });
      const schema = { version: 3, migrations: crashingMigrations(() => {}) };
      await using store = await LmdbStore.open({ path, schema });
      assert.deepEqual([store.get("n/1"), store.get("n/2")], ["1+2+3", "1+2+3"]);
      assert.deepEqual(readdirSync(path), ["data.mdb", "data.mdb.before-migration", "lock.mdb"]);
    });
});

async function fill(path: string, schema: Schema = version1): Promise<void> {
  const store = await LmdbStore.open({ path, schema });
  await store.transact((tx) => {
    tx.put("n/1", "1");
    tx.put("n/2", "1");
  });
  await store.close();
}

/** Returns the directory listing and the data file's hash and mtime, to detect any modification. */
function fingerprint(path: string): unknown {
  const file = join(path, "data.mdb");
  const digest = createHash("sha256").update(readFileSync(file)).digest("hex");
  return { names: readdirSync(path), digest, changed: statSync(file).mtimeMs };
}
