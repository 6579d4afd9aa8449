// Restores the backups that a real daemon of each version wrote. Every field that a migration adds, changes or removes
// is listed in test/fixtures/stability/migrated. Review those files after `npm test -- --update stored-data`.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { readBackup } from "../../src/cluster/manager/backup.ts";
import { DirStore, LmdbStore, type StoreReader } from "../../src/core/store/index.ts";
import { features } from "../../src/daemon/features.ts";
import { restoreStore } from "../../src/daemon/index.ts";
import { storedRecords, validateRecords } from "../../src/daemon/stored-records.ts";
import { formatVersion, hostSchema } from "../../src/migrations/index.ts";
import { secretTable } from "../../src/services/secrets/records.ts";
import { startTime } from "../cluster/simulation/daemon-life.ts";
import { MemoryCluster, MemoryHost } from "../cluster/simulation/memory-cluster.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { updating } from "../support/scenario-runner.ts";
import { backupFile, backupNames, originalRecords } from "./backup-fixtures.ts";
import { assertClusterRecords, hostChecks } from "./expected-records.ts";

const released = backupNames.filter((name) => !name.startsWith("0."));
const schema = { ...hostSchema, verify: validateRecords };
const temporaryRoot = () => mkdtempDisposableSync(join(tmpdir(), "weft-restore-"));

/** Returns a line for each field of a value, such as `.spec.Ports.0.Target = 80`. */
function fieldsOf(value: unknown, path = ""): readonly string[] {
  const fields = typeof value === "object" && value !== null ? Object.entries(value) : [];
  if (fields.length === 0) return [`${path} = ${JSON.stringify(value)}`];
  return fields.flatMap(([name, field]) => fieldsOf(field, `${path}.${name}`));
}

/** Compares each record of a backup with the restored one, and the differences with those on file. */
async function assertChanges(name: string, restored: StoreReader): Promise<void> {
  const original = await originalRecords(name);
  const keys = new Set([...original.range(""), ...restored.range("")].map(({ key }) => key));
  const fieldsAt = (store: StoreReader, key: string) =>
    new Set(store.get(key) === undefined ? [] : fieldsOf(store.get(key)));
  const changes = [...keys].sort().flatMap((key) => {
    const [before, after] = [fieldsAt(original, key), fieldsAt(restored, key)];
    const lines = [
      ...Array.from(before.difference(after), (field) => `  - ${field}`).sort(),
      ...Array.from(after.difference(before), (field) => `  + ${field}`).sort(),
    ];
    return lines.length === 0 ? [] : [[key, ...lines].join("\n")];
  });
  const text = [`${keys.size - changes.length} records are unchanged.`, ...changes].join("\n");
  const file = join(repositoryDir(), "test/fixtures/stability/migrated", name.replace(/\.\w+\.gz$/, ".txt"));
  if (updating) {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `${text}\n`);
  }
  assert.equal(`${text}\n`, readFileSync(file, "utf8"));
}

/** Reads tolerate unknown fields, so a field that a migration failed to rename would go unnoticed. */
function assertNoUnknownFields(store: StoreReader, dirs: typeof storedRecords): void {
  for (const [dir, kinds] of Object.entries(dirs))
    for (const kind of kinds)
      for (const { key, value } of store.range(dir + kind.keyPrefix))
        assert.deepEqual(kind.schema.safeParse(value).error?.issues, undefined, key);
}

for (const name of released.filter((one) => one.endsWith(".mdb.gz")))
  test(`restores every record of the store backup ${name} on a new host`, async () => {
    using root = temporaryRoot();
    await restoreStore({ root: root.path, run: root.path }, gunzipSync(backupFile(name)));
    await using store = await LmdbStore.open({ path: join(root.path, "store"), schema });
    await assertChanges(name, store);
    assertNoUnknownFields(store, storedRecords);
    (hostChecks[basename(name)] ?? assert.fail())(store);
    if (/store|manager/.test(name)) assertClusterRecords(name, new DirStore(store, "manager/"));
  });

for (const name of released.filter((one) => one.endsWith(".jsonl.gz")))
  test(`restores every record of the cluster backup ${name} on a new host`, async () => {
    const backup = backupFile(name);
    const records = await readBackup(backup, []);
    await assertChanges(name, records);
    assertNoUnknownFields(records, { "": storedRecords["manager/"] ?? assert.fail() });

    const cluster = new MemoryCluster(1, features);
    // Simulated time starts at a fixed date, which must not precede the backup's certificates.
    const [{ created } = assert.fail()] = secretTable.list(records);
    cluster.time.leap(Math.max(0, created - startTime));
    const host = new MemoryHost(cluster, 2);
    cluster.hosts.push(host);
    await cluster.during(host.start());
    await cluster.during(host.node.restore(backup, { advertise: host.address }));
    assertClusterRecords(name, host.node.manager.store);
  });

const developmentBuild = { code: "SCHEMA_TOO_OLD", message: /development build older than 1\.0\.0-rc\.1/ };

test("refuses the store of a development build, and leaves it unchanged", async () => {
  using root = temporaryRoot();
  const [path, database] = [join(root.path, "store"), gunzipSync(backupFile("0.1.0/standalone.mdb.gz"))];
  await assert.rejects(restoreStore({ root: root.path, run: root.path }, database), developmentBuild);
  assert.ok(!existsSync(join(path, "data.mdb")));

  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, "data.mdb"), database);
  await assert.rejects(LmdbStore.open({ path, schema }), developmentBuild);
  assert.ok(readFileSync(join(path, "data.mdb")).equals(database));
});

test("refuses the cluster backup of a development build", () =>
  assert.rejects(readBackup(backupFile("0.1.0/cluster.jsonl.gz"), []), developmentBuild));

test("refuses the store backup of a newer version, and keeps the current store", async () => {
  using root = temporaryRoot();
  const dirs = { root: root.path, run: root.path };
  const [current, newer] = [join(root.path, "store/data.mdb"), join(root.path, "newer")];
  await restoreStore(dirs, gunzipSync(backupFile("1.0.0-rc.2/store.mdb.gz")));
  const before = readFileSync(current);
  await (
    await LmdbStore.open({ path: newer, schema: { version: formatVersion + 1, migrations: [] } })
  ).close();
  await assert.rejects(restoreStore(dirs, readFileSync(join(newer, "data.mdb"))), { code: "SCHEMA_NEWER" });
  assert.ok(readFileSync(current).equals(before));
});

for (const [version, code, message] of [
  [99, "SCHEMA_NEWER", /has format 99, .* Upgrade to the weft version that wrote it/],
  [2, "SCHEMA_TOO_OLD", /has format 2, from a development build/],
] as const)
  test(`reports a cluster backup in format ${version} as incompatible rather than corrupt`, () =>
    assert.rejects(readBackup(gzipSync(`{"format":"weft cluster ${version}"}\n`), []), { code, message }));
