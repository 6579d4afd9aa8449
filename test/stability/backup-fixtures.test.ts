import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test } from "node:test";
import { backupFile, backupNames } from "./backup-fixtures.ts";

/**
 * The start of each backup's SHA-256 digest. Add the lines of a new release, and never change or remove one. Users
 * have data like this, so if a backup doesn't restore, it needs a migration.
 */
const digests = {
  "0.1.0/cluster.jsonl.gz": "563006ef8134617b",
  "0.1.0/standalone.mdb.gz": "9e0c838de01e716c",
  "1.0.0-rc.1-lab/cluster.jsonl.gz": "93f9ef47507c6b41",
  "1.0.0-rc.1-lab/manager.mdb.gz": "8ad6720ec054c841",
  "1.0.0-rc.1-lab/standalone.mdb.gz": "5486ad7e0940deda",
  "1.0.0-rc.1-lab/worker.mdb.gz": "60ba8b6253798398",
  "1.0.0-rc.1/cluster.jsonl.gz": "9b050f52f9ababa4",
  "1.0.0-rc.1/store.mdb.gz": "620a355bea379a22",
  "1.0.0-rc.2-lab/cluster.jsonl.gz": "e024f39e894a1dc1",
  "1.0.0-rc.2-lab/manager.mdb.gz": "110fe93bcb9771c9",
  "1.0.0-rc.2-lab/standalone.mdb.gz": "028225ca240eacee",
  "1.0.0-rc.2-lab/worker.mdb.gz": "4774905ca1e1a4e0",
  "1.0.0-rc.2/cluster.jsonl.gz": "0b9ddf57832b022c",
  "1.0.0-rc.2/store.mdb.gz": "a130c0c7e05a170f",
  "1.0.0-rc.3-lab/cluster.jsonl.gz": "e0611a1ed70e37dc",
  "1.0.0-rc.3-lab/manager.mdb.gz": "26e28d8206ff8678",
  "1.0.0-rc.3-lab/standalone.mdb.gz": "6f651044a7e32a59",
  "1.0.0-rc.3-lab/worker.mdb.gz": "9e659e79465ff810",
};

test("the backups of earlier versions are never replaced or removed", () => {
  const found = backupNames.map((name) => [name, hash("sha256", backupFile(name)).slice(0, 16)]);
  assert.deepEqual(Object.fromEntries(found), digests);
});
