// Reads the backups in test/fixtures/stability/backups, which real daemons of each version wrote.

import { mkdtempDisposableSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import {
  LmdbStore,
  MemoryStore,
  type Store,
  type StoreEntry,
  writeBatched,
} from "../../src/core/store/index.ts";
import { formatVersion } from "../../src/migrations/index.ts";
import { repositoryDir } from "../support/fixture-file.ts";

const dir = join(repositoryDir(), "test/fixtures/stability/backups");

/** The path of every backup, as VERSION/FILE. */
export const backupNames = readdirSync(dir, { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".gz"))
  .sort();

export function backupFile(name: string): Buffer {
  return readFileSync(join(dir, name));
}

/** Returns the records of a store backup or a cluster backup, as they were written. */
export async function originalRecords(name: string): Promise<Store> {
  const store = new MemoryStore();
  const content = gunzipSync(backupFile(name));
  await writeBatched(store, name.endsWith(".mdb.gz") ? await storeEntries(content) : clusterEntries(content));
  return store;
}

async function storeEntries(database: Buffer): Promise<readonly StoreEntry[]> {
  using directory = mkdtempDisposableSync(join(tmpdir(), "weft-original-"));
  writeFileSync(join(directory.path, "data.mdb"), database);
  const migrations = Array.from({ length: formatVersion }, (_, from) => ({ from, migrate() {} }));
  await using store = await LmdbStore.open({
    path: directory.path,
    schema: { version: formatVersion, migrations },
  });
  return [...store.range("")];
}

function clusterEntries(lines: Buffer): readonly StoreEntry[] {
  const [, ...chunks] = lines.toString().trimEnd().split("\n");
  return chunks.flatMap((chunk) => JSON.parse(chunk));
}
