import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { LmdbStore, type Migration, type Schema } from "../../../src/core/store/index.ts";
import { TestProcess } from "./child-process.ts";
import { crashingMigrations } from "./migration-crasher.ts";
import { temporaryDir } from "./temporary-dir.ts";

const version1: Schema = { version: 1, migrations: [] };

/** Returns a migration that appends its target version to every record. */
const append = (from: number): Migration => ({
  from,
  migrate(tx) {
    for (const { key, value } of tx.range("n/")) tx.put(key, `${value}${from + 1}`);
  },
});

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
      assert.equal(store.revision, 4);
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
      message: /schema version 7, but this build only supports up to 1/,
      details: { path, stored: 7, supported: 1 },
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
      code: "STORE",
      message: /schema version 1, .* no migration from version 2 to 3/,
    });
    assert.deepEqual(fingerprint(path), before);
  });

  test("rolls back a migration that throws", async (t) => {
    const path = temporaryDir(t);
    await fill(path);
    const failing: Migration = {
      from: 2,
      migrate(tx) {
        append(2).migrate(tx);
        throw new Error("a record it cannot read");
      },
    };
    await assert.rejects(LmdbStore.open({ path, schema: { version: 3, migrations: [append(1), failing] } }), {
      code: "STORE",
      message: /be migrated from schema version 2 to 3: a record it cannot read/,
    });
    const store = await LmdbStore.open({ path, schema: { version: 2, migrations: [] } });
    assert.deepEqual(
      [...store.range("")].map((e) => e.value),
      ["12", "12"],
    );
    await store.close();
  });

  test("rolls back a migration if the process is killed partway through", async (t) => {
    const path = temporaryDir(t);
    await fill(path);
    assert.equal(await new TestProcess(t, "migration-crasher", [path]).wait(), "SIGKILL");
    await assert.rejects(LmdbStore.open({ path, schema: version1 }), {
      details: { path, stored: 2, supported: 1 },
    });
    const store = await LmdbStore.open({
      path,
      schema: { version: 3, migrations: crashingMigrations(() => {}) },
    });
    assert.deepEqual(
      [...store.range("")],
      [
        { key: "n/1", value: "1+2+3" },
        { key: "n/2", value: "1+2+3" },
      ],
    );
    await store.close();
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
