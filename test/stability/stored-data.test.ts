// Restores the backups that main.ts took from a real daemon of each version.

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { readBackup } from "../../src/cluster/manager/backup.ts";
import { tablesWith } from "../../src/cluster/manager/tables.ts";
import { localStores } from "../../src/cluster/node/local-stores.ts";
import { NodeRecords } from "../../src/cluster/records/node-records.ts";
import { networkTable } from "../../src/cluster/records/records.ts";
import { parseContainer } from "../../src/containers/container-registry.ts";
import { DirStore, LmdbStore, type StoreReader } from "../../src/core/store/index.ts";
import { restoreStore } from "../../src/daemon/index.ts";
import { hostSchema } from "../../src/migrations/index.ts";
import { readAppRecords } from "../../src/network/cnm/index.ts";
import { Tables } from "../../src/network/cnm/records/tables.ts";
import { policyTable } from "../../src/policy/cluster-policies.ts";
import { policyFeature } from "../../src/policy/index.ts";
import { serviceFeature } from "../../src/services/index.ts";
import { serviceTable } from "../../src/services/model/records.ts";
import { volumeBindingTable } from "../../src/services/model/storage.ts";
import { secretFeature } from "../../src/services/secrets/index.ts";
import { dataTable, secretTable } from "../../src/services/secrets/records.ts";
import { startTime } from "../cluster/simulation/daemon-life.ts";
import { MemoryCluster, MemoryHost } from "../cluster/simulation/memory-cluster.ts";
import { repositoryDir } from "../support/fixture-file.ts";

const features = [serviceFeature, secretFeature, policyFeature];
const backups = join(repositoryDir(), "test/fixtures/stability/backups");

function assertClusterRecords(store: StoreReader): void {
  const back = networkTable.list(store).find(({ name }) => name === "back");
  assert.deepEqual(
    back?.subnets.map(({ subnet }) => subnet),
    ["10.8.0.0/24"],
  );
  assert.deepEqual(serviceTable.find(store, "name", "db")[0]?.spec.Container.Command?.Args, [
    "sleep",
    "infinity",
  ]);
  assert.deepEqual(
    secretTable.list(store).map(({ id, name }) => [name, dataTable.get(store, id)]),
    [["password", btoa("swordfish")]],
  );
  assert.deepEqual(policyTable.get(store, "db")?.policy.ingress, [
    { from: [{ service: "api" }], ports: [5432] },
  ]);
  assert.deepEqual(
    volumeBindingTable
      .find(store, "volume", "data")
      .map(({ service, slot, node }) => [service, slot, node.hostname]),
    [["db", 1, "node1"]],
  );
}

function assertHostRecords(store: StoreReader): void {
  const tables = new Tables();
  tables.load(store);
  const front = [...tables.networks.all()].find(({ name }) => name === "front");
  assert.deepEqual(
    front?.pools.map(({ pool }) => pool),
    ["10.9.0.0/24"],
  );
  const web = [...tables.endpoints.all()].find(({ network }) => network === front?.id);
  assert.deepEqual(
    web?.addresses.map(({ address }) => address),
    ["10.9.0.7/24"],
  );
}

for (const version of readdirSync(backups)) {
  test(`restores a node store written by weft ${version}`, async (t) => {
    const root = mkdtempSync(join(tmpdir(), "weft-restore-"));
    t.after(() => rmSync(root, { recursive: true }));
    await restoreStore({ root, run: root }, gunzipSync(readFileSync(join(backups, version, "store.mdb.gz"))));
    const containers = (await readAppRecords(root, "containers")).map(parseContainer);
    assert.deepEqual(containers.map(({ name }) => name.split(".")[0]).sort(), ["db", "done", "web"]);
    await using store = await LmdbStore.open({ path: join(root, "store"), schema: hostSchema });
    assertHostRecords(store);
    const { joined } = new NodeRecords(new DirStore(store, "node/"), tablesWith(features));
    assertClusterRecords(localStores(store, joined).used);
  });

  test(`restores a cluster backup written by weft ${version} on a new host`, async () => {
    const backup = readFileSync(join(backups, version, "cluster.jsonl.gz"));
    const cluster = new MemoryCluster(1, features);
    // Simulated time starts at a fixed date, which must not precede the backup's certificates.
    const [{ created } = assert.fail()] = secretTable.list(await readBackup(backup, []));
    cluster.time.leap(Math.max(0, created - startTime));
    const host = new MemoryHost(cluster, 2);
    cluster.hosts.push(host);
    await cluster.during(host.start());
    await cluster.during(host.node.restore(backup, { advertise: host.address }));
    assertClusterRecords(host.node.manager.store);
  });
}

for (const [version, code, message] of [
  [99, "SCHEMA_NEWER", /has format 99, .* Upgrade to the weft version that wrote it/],
  [2, "SCHEMA_TOO_OLD", /has format 2, from a development build/],
] as const)
  test(`reports a cluster backup in format ${version} as incompatible rather than corrupt`, () =>
    assert.rejects(readBackup(gzipSync(`{"format":"weft cluster ${version}"}\n`), []), { code, message }));
