// The cases that the backups in test/fixtures/stability don't contain. Each starts from one of those backups.

import assert from "node:assert/strict";
import { test } from "node:test";
import { parseImageName } from "../../src/containers/images/index.ts";
import { from3 } from "../../src/migrations/from-3/index.ts";
import { pathInKey } from "../../src/migrations/records.ts";
import { backupNames, originalRecords } from "../stability/backup-fixtures.ts";

/** Returns the records of a backup as plain JSON that a test may edit. */
async function recordsOf(name: string) {
  const entries = Array.from((await originalRecords(name)).range(""), ({ key, value }) => [key, value]);
  return JSON.parse(JSON.stringify(Object.fromEntries(entries)));
}

/** Runs one step of the migration. Returns the resulting records, and the keys that it wrote. */
function migrate(step: "host" | "cluster" | "replica", before: object) {
  const records = structuredClone(before);
  const written: string[] = [];
  from3[step]({
    get: (key) => records[key],
    range: (prefix) =>
      Object.entries(records).flatMap(([key, value]) => (key.startsWith(prefix) ? [{ key, value }] : [])),
    put(key, value) {
      written.push(key);
      records[key] = value;
    },
    delete: (key) => delete records[key],
  });
  return { records, written };
}

const under = (records: object, prefix: string) =>
  Object.entries(records).flatMap(([key, value]) => (key.startsWith(prefix) ? [value] : []));

/** Returns the lab cluster of 1.0.0-rc.1 with one of its services, and that service's templates and tasks. */
async function clusterWith(name: string) {
  const records = await recordsOf("1.0.0-rc.1-lab/cluster.jsonl.gz");
  const service = under(records, "services/").find(({ spec }) => spec.Name === name);
  const [templates, tasks] = ["task-templates/", "tasks/"].map((table) =>
    under(records, table).filter((record) => record.service === service.id),
  );
  const commands = [service.spec.Container.Command, ...templates.map(({ container }) => container.Command)];
  const editMount = (fields: object) => {
    for (const { Mounts } of commands) Object.assign(Mounts[0], fields);
  };
  return { records, service, tasks, editMount };
}

for (const name of backupNames.filter((one) => one.startsWith("1.0.0-rc.2")))
  test(`writes nothing to ${name}`, async () => {
    const step = name.endsWith(".mdb.gz") ? "host" : "cluster";
    assert.deepEqual(migrate(step, await recordsOf(name)).written, []);
  });

test("derives the storage records that 1.0.0-rc.2 wrote for the same commands", async () => {
  const storageIn = (records: object) => [
    under(records, "replica-data/")
      .map(({ node, changed: _, ...data }) => ({ ...data, node: node.hostname }))
      .sort((a, b) => `${a.service}${a.slot}`.localeCompare(`${b.service}${b.slot}`)),
    Object.entries(records).filter(([key]) => key.startsWith("shared-storage/")),
    under(records, "tasks/")
      .flatMap(({ name, spec }) => (spec.sharing ? `${name.split(".")[0]} ${spec.sharing}` : []))
      .sort(),
    under(records, "virtual-services/")
      .flatMap(({ name, hasReplicas }) => (hasReplicas ? name : []))
      .sort(),
  ];
  const { records } = migrate("cluster", await recordsOf("1.0.0-rc.1-lab/cluster.jsonl.gz"));
  assert.deepEqual(storageIn(records), storageIn(await recordsOf("1.0.0-rc.2-lab/cluster.jsonl.gz")));
});

test("doesn't bring back data that was abandoned under 1.0.0-rc.2", async () => {
  const records = await recordsOf("1.0.0-rc.2/cluster.jsonl.gz");
  delete records["replica-data/db/1//mnt"];
  assert.deepEqual(migrate("cluster", records).written, []);
});

test("records no data for a volume that the operator has released", async () => {
  const { records } = await clusterWith("app_db");
  delete records["volume-bindings/app_db/1/app_data"];
  assert.equal(migrate("cluster", records).records["replica-data/app_db/1//data"], undefined);
});

test("records a moved volume on its new node before a task has started there", async () => {
  const { records } = await clusterWith("app_db");
  records["volume-bindings/app_db/1/app_data"].node = records["volume-bindings/shards/1/shard1"].node;
  assert.equal(migrate("cluster", records).records["replica-data/app_db/1//data"].node.hostname, "node1");
});

test("records nothing for a mounted file", async () => {
  const { records, tasks } = await clusterWith("app_web");
  for (const { status } of tasks) status.storage = ["disposable"];
  const { written } = migrate("cluster", records);
  assert.deepEqual(
    written.filter((key) => key.endsWith("/cache")),
    [],
  );
});

test("expands placeholders, and accepts paths that aren't ASCII", async () => {
  const { records, service, editMount } = await clusterWith("app_files");
  editMount({ Source: '/é/{{ .Node.Hostname }}/{{index .Service.Labels "weft.stack"}}', Target: "/é/" });
  service.spec.Update.Order = "start-first";
  const migrated = migrate("cluster", records).records;
  assert.equal(migrated[`replica-data/app_files/1/${pathInKey("/é")}`].source, "/é/node2/app");
  assert.deepEqual(migrated[`shared-storage/${pathInKey("/é/{{.Node.Hostname}}/app")}`], ["start-first"]);
});

test("approves sharing between services only if they run the same program", async () => {
  const { records, service, editMount } = await clusterWith("app_files");
  editMount({ Type: "volume", Source: "app_data" });
  assert.deepEqual(migrate("cluster", records).records["shared-storage/app_data"], ["services"]);
  service.spec.Container.Command.Args = ["backup"];
  assert.equal(migrate("cluster", records).records["shared-storage/app_data"], undefined);
});

test("identifies an image's repository as the managers do", async () => {
  const { records, service } = await clusterWith("app_db");
  const digest = `@sha256:${"0".repeat(64)}`;
  for (const image of [
    "postgres",
    `postgres:17${digest}`,
    "docker.io/library/redis",
    "localhost/a",
    "a/b:1.2",
  ]) {
    service.spec.Container.Command.Image = image;
    const { repository } = migrate("cluster", records).records["replica-data/app_db/1//data"];
    assert.equal(repository, parseImageName(image).repository.replace("library/", ""));
  }
});

test("renames the fields of plugins' leases and of tasks, and adds those of a volume move", () => {
  const task = { "tasks/n/t": { status: { state: "running", remarks: 2 } } };
  assert.deepEqual(migrate("replica", task).records, {
    "tasks/n/t": { status: { state: "running", detailUpdates: 2 } },
  });
  const { records } = migrate("cluster", {
    "pool-leases/a": { answer: { poolId: "p" } },
    "address-leases/a": { answer: "10.0.0.2" },
    "address-leases/unanswered": {},
    "volume-move/latest": { state: "failed" },
  });
  assert.deepEqual(records, {
    "pool-leases/a": { response: { poolId: "p" } },
    "address-leases/a": { response: "10.0.0.2" },
    "address-leases/unanswered": {},
    "volume-move/latest": { state: "failed", copiedBytes: 0, totalBytes: 0 },
  });
});

const [answer, published] = [{ gateways: [] }, [{ hostPort: 80 }]];
const join = { sandbox: "s", result: answer };
const leaving = (afterLeave: string, fields = {}) => ({ state: "leaving", afterLeave, ...fields });

for (const [what, state, oldJoin, expected] of [
  ["without a sandbox", "ready", undefined, { state: "disconnected" }],
  ["that was being created", "creating", undefined, { state: "creating" }],
  ["that was being deleted", "deleting", undefined, { state: "deleting" }],
  ["that is connected", "ready", { answer }, { state: "connected", join }],
  ["that was being connected", "creating", { answer }, { state: "connecting", join }],
  ["that existed before an interrupted join", "ready", {}, leaving("disconnected")],
  ["that was created by an interrupted join", "creating", {}, leaving("deleting")],
  [
    "that was leaving",
    "ready",
    { answer, leaving: true, published },
    leaving("disconnected", { join, published }),
  ],
  [
    "of a sandbox that was being deleted",
    "deleting",
    { answer, leaving: true },
    leaving("deleting", { join }),
  ],
  [
    "whose sandbox was never stored",
    "creating",
    { answer, sandbox: "lost" },
    leaving("disconnected", { join: { ...join, sandbox: "lost" } }),
  ],
] as const)
  test(`converts an endpoint ${what}`, () => {
    const endpoint = { state, ...(oldJoin && { join: { sandbox: "s", ...oldJoin } }) };
    const { records } = migrate("host", { "sandboxes/s": {}, "endpoints/e": endpoint });
    assert.deepEqual(records["endpoints/e"], expected);
    assert.deepEqual(migrate("host", records).written, []);
  });

test("refuses the journal of a development build", () =>
  assert.throws(() => migrate("host", { "journal/a": { former: null } }), { code: "SCHEMA_TOO_OLD" }));
