// What each version's backups must contain, read through the current tables. fill-lab.ts fills the `-lab`
// backups. The others are from one manager with the networks `front` and `back` and the service `db`.

import assert from "node:assert/strict";
import { networkTable, nodeTable } from "../../src/cluster/records/records.ts";
import { parseContainer } from "../../src/containers/container-registry.ts";
import { imageTable } from "../../src/containers/images/index.ts";
import { volumeTable } from "../../src/containers/volumes/index.ts";
import { DirStore, type Store, type StoreReader } from "../../src/core/store/index.ts";
import { webhookTable } from "../../src/diagnostics/notifications/records.ts";
import { Tables } from "../../src/network/cnm/records/tables.ts";
import { policyTable } from "../../src/policy/cluster-policies.ts";
import { deployTable } from "../../src/services/model/deploys.ts";
import { serviceTable, taskTable } from "../../src/services/model/records.ts";
import { templateOf } from "../../src/services/scheduler/task-template.ts";
import { dataTable as secretDataTable, secretTable } from "../../src/services/secrets/records.ts";
import { storageTable } from "../../src/services/storage/record.ts";

function hostTables(store: StoreReader): Tables {
  const tables = new Tables();
  tables.load(store);
  return tables;
}

/** Returns the names of a host's containers. Those of tasks end before the slot. */
function containerNames(store: Store): readonly string[] {
  const containers = Array.from(new DirStore(store, "own/containers/").range(""), parseContainer);
  return containers.map(({ name }) => name.replace(/\..*/, "")).sort();
}

function assertFrontNetwork(store: StoreReader): void {
  const { networks, endpoints, sandboxes } = hostTables(store);
  const front = [...networks.all()].find(({ name }) => name === "front") ?? assert.fail();
  assert.equal(front.pools[0]?.pool, "10.9.0.0/24");
  assert.equal(front.driverState?.bridge, `br-${front.id.slice(0, 12)}`);
  const web = [...sandboxes.all()].find(({ containerId }) => containerId === "web") ?? assert.fail();
  const endpoint = [...endpoints.all()].find(({ join }) => join?.sandbox === web.id) ?? assert.fail();
  assert.deepEqual(
    [endpoint.state, endpoint.addresses[0]?.address, endpoint.join?.result.gateways[0]],
    ["connected", "10.9.0.7/24", "10.9.0.1"],
  );
  assert.equal(web.bindings[0]?.hostPort, 8080);
}

function secretsIn(store: StoreReader): Record<string, string> {
  return Object.fromEntries(
    secretTable.list(store).map(({ id, name }) => [name, atob(secretDataTable.get(store, id) ?? "")]),
  );
}

/** Returns a line for each copy, such as `data on node1, current: db.1:/mnt`. */
function storageIn(store: StoreReader): readonly string[] {
  const lines = storageTable.list(store).map(({ source, node, state, users }) => {
    const uses = users.map(({ service, slot, target }) => ` ${service}.${slot}:${target}`);
    return `${source} on ${node.hostname}, ${state}:${uses.sort().join("")}`;
  });
  return lines.sort();
}

/** A running task whose template differs from its service's would be replaced by the next deploy. */
function assertTasksAreCurrent(store: StoreReader): void {
  const running = taskTable.list(store).filter(({ status }) => status.state === "running");
  assert.notEqual(running.length, 0);
  for (const { service, spec } of running) {
    const record = serviceTable.get(store, service) ?? assert.fail();
    assert.equal(spec.version, record.taskVersion);
    assert.equal(spec.template, templateOf(record, networkTable.list(store)).id);
  }
}

function assertSmallCluster(store: StoreReader): void {
  const back = networkTable.list(store).find(({ name }) => name === "back");
  assert.equal(back?.subnets[0]?.subnet, "10.8.0.0/24");
  const [db] = serviceTable.find(store, "name", "db");
  assert.deepEqual(db?.spec.Container.Command.Args, ["sleep", "infinity"]);
  assert.deepEqual(secretsIn(store), { password: "swordfish" });
  assert.deepEqual(policyTable.get(store, "db")?.policy.ingress, [
    { from: [{ service: "api" }], ports: [5432] },
  ]);
  assert.deepEqual(storageIn(store), ["data on node1, current: db.1:/mnt"]);
}

/** The stack `extra` has what earlier releases can't store. */
const isCommon = (name: string) => !name.startsWith("extra_");

/** Whether a backup, or its directory, is from 1.0.0-rc.3 or later. */
export const hasRc3Records = (name: string) => !/^1\.0\.0-rc\.[12]\b/.test(name);

function assertRc3Records(store: StoreReader): void {
  assert.equal(webhookTable.get(store, "chat")?.url, "http://127.0.0.1:9/hook");
  assert.equal(deployTable.list(store).filter(({ stack }) => stack === "extra").length, 2);
  assert.ok(serviceTable.find(store, "name", "extra_nightly")[0]?.spec.Schedule);
  assert.match(storageIn(store).join("\n"), /^extra_cache\.anonymous\.cache on node\d, current/m);
  assert.ok(nodeTable.list(store).every(({ wireguard }) => wireguard !== undefined));
}

function assertLabCluster(store: StoreReader): void {
  const names = serviceTable.list(store).map(({ spec }) => spec.Name);
  assert.deepEqual(names.filter(isCommon).sort(), [
    "app_agent",
    "app_db",
    "app_files",
    "app_setup",
    "app_web",
    "idle",
    "shards",
  ]);
  assert.deepEqual(secretsIn(store), { app_password: "swordfish", app_settings: "color=red" });
  assert.deepEqual(policyTable.get(store, "db")?.policy.ingress, [
    { from: [{ service: "app_web" }], ports: [5432] },
  ]);
  assert.deepEqual(storageIn(store).filter(isCommon), [
    "/var/lib/cache on node1, current: app_web.1:/cache app_web.2:/cache",
    "/var/lib/uploads on node2, current: app_files.1:/uploads",
    "app_data on node2, current: app_db.1:/data",
    "archive on node1, released:",
    "archive on node2, current: idle.1:/data",
    "shard1 on node1, current: shards.1:/data",
    "shard2 on node2, current: shards.2:/data",
  ]);
  assertTasksAreCurrent(store);
}

/** Checks the managers' records in a backup, given its name. */
export function assertClusterRecords(name: string, store: StoreReader): void {
  if (name.includes("-lab/")) assertLabCluster(store);
  else assertSmallCluster(store);
  if (hasRc3Records(name)) assertRc3Records(store);
}

/** Checks for a host's own records, by the name of the backup's file. */
export const hostChecks: Readonly<Record<string, (store: Store) => void>> = {
  "store.mdb.gz"(store) {
    assert.deepEqual(containerNames(store), ["db", "done", "web"]);
    assertFrontNetwork(store);
  },
  "standalone.mdb.gz"(store) {
    assertFrontNetwork(store);
    const { sandboxes, policies } = hostTables(store);
    const docked = [...sandboxes.all()].find(({ containerId }) => containerId === "docked") ?? assert.fail();
    assert.deepEqual(
      [docked.engineImage, docked.configuredHosts, docked.labels?.given.a],
      ["box", ["192.0.2.9"], "b"],
    );
    assert.deepEqual(containerNames(store), [docked.id.slice(0, 12), "done", "near", "web"].sort());
    assert.equal([...policies.all()].length, 1);
    const [image] = imageTable.list(new DirStore(store, "own/images/"));
    assert.ok(image?.names.includes("docker.io/library/mine:2"));
    assert.deepEqual(volumeTable.get(new DirStore(store, "own/volumes/"), "files")?.Labels, { kept: "yes" });
  },
  "manager.mdb.gz"(store) {
    assert.equal(containerNames(store).filter((name) => name === "app_web").length, 2);
  },
  "worker.mdb.gz"(store) {
    for (const name of ["app_agent", "app_db", "app_files", "shards"])
      assert.ok(containerNames(store).includes(name));
    assert.notEqual([...store.range("pool-addresses/")].length, 0);
    assert.ok(volumeTable.has(new DirStore(store, "own/volumes/"), "archive"));
  },
};
