// The cases that the backups in test/fixtures/stability don't contain.

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { ServiceSpec } from "../../src/api/index.ts";
import { readComposeFiles } from "../../src/cli/compose/index.ts";
import { DirStore, MemoryStore } from "../../src/core/store/index.ts";
import { from4 } from "../../src/migrations/from-4/index.ts";
import { pathInKey } from "../../src/migrations/records.ts";
import { historyOf } from "../../src/services/manager/deploy-views.ts";
import { planRollback } from "../../src/services/manager/stack-rollback.ts";
import { stackNameTable } from "../../src/services/model/records.ts";
import { whyDisputed } from "../../src/services/storage/explain.ts";
import { pinsOf, viewOf } from "../../src/services/storage/pins.ts";
import { storageTable } from "../../src/services/storage/record.ts";
import { savedTable } from "../../src/services/volumes/binding-recovery.ts";

const [one, two] = [1, 2].map((n) => ({ id: String(n).repeat(64), hostname: `node${n}` }));
const serviceId = "5".repeat(64);
const asJson = (value: unknown) => JSON.parse(JSON.stringify(value));

/** Runs one step of the migration on format 4 records, and returns the store. */
async function migrate(step: "host" | "cluster" | "replica", ...records: readonly object[]) {
  const store = new MemoryStore();
  await store.transact((transaction) => {
    for (const [key, value] of records.flatMap(Object.entries)) transaction.put(key, asJson(value));
    from4[step](transaction);
  });
  return store;
}

function binding(fields = {}) {
  const record = { volume: "data", service: "app_db", slot: 1, node: one, changed: 10, ...fields };
  return { [`volume-bindings/${record.service}/${record.slot}/${record.volume}`]: record };
}

function data(fields = {}) {
  const defaults = { service: "app_db", slot: 1, source: "data", target: "/data", node: one, changed: 10 };
  const record = { ...defaults, repository: "box", ...fields };
  return { [`replica-data/${record.service}/${record.slot}/${pathInKey(record.target)}`]: record };
}

function claims(...list: readonly (readonly [node: { id: string }, content: string, created?: number])[]) {
  return {
    "volume-claims/data": list.map(([{ id }, content, created]) => ({ node: id, content, created })),
    ...Object.fromEntries([one, two].map((node) => [`nodes/${node.id}`, node])),
  };
}

/** Returns the spec that today's Compose loader produces for the service `db` of the stack `app`. */
async function load(db: object, volumes = {}) {
  const stdin = Readable.from([JSON.stringify({ services: { db: { image: "box", ...db } }, volumes })]);
  const { spec } = await readComposeFiles("app", { composeFile: ["-"] }, { cwd: () => "/", env: {}, stdin });
  return asJson(ServiceSpec.parse({ ...spec.Services[0], Labels: { "weft.stack": "app" } }));
}

const service = (spec: object, fields = {}) => ({
  "services/s": { id: serviceId, updated: 10, version: 2, spec, ...fields },
});

/** Returns a line for each record. Reading them through the table checks their keys and their schema. */
function copiesIn(store: MemoryStore): readonly string[] {
  return storageTable.list(store).map((record) => {
    const { source, node, state, isShared, users } = record;
    assert.deepEqual(storageTable.get(store, `${node.id}/${source}`), record);
    const uses = users.map(({ slot, target, isFormer }) => ` ${slot}:${isFormer ? "former" : target}`);
    return `${source} on ${node.hostname} ${state}${isShared ? " shared" : ""}${uses.join("")}`;
  });
}

const viewIn = (store: MemoryStore) => ({ ...viewOf(store), node: () => undefined });

/** Returns the nodes to which a slot is pinned. */
function pinnedTo(store: MemoryStore, spec: ServiceSpec, slot = 1): readonly string[] {
  const pins = pinsOf(viewIn(store), { id: serviceId, spec }, slot);
  return pins.flatMap(({ copies }) => copies.map(({ node }) => node.hostname));
}

const longPath = `/srv/${"données/".repeat(80)}x`;

for (const [title, records, expected] of [
  [
    "keeps an abandoned volume on record, without requiring a mount",
    [binding(), binding({ volume: "new" }), data({ source: "new" })],
    ["data on node1 current 1:former", "new on node1 current 1:/data"],
  ],
  [
    "plans for the copies that no task has used",
    [claims([one, "data"], [two, "data"])],
    ["data on node1 planned", "data on node2 planned"],
  ],
  ["plans for a network volume", [claims([two, "network"])], ["data on node2 planned shared"]],
  ["drops the claims of empty copies and silent nodes", [claims([one, "empty"], [two, "unknown"])], []],
  ["drops the claim of a removed node", [claims([{ id: "3".repeat(64) }, "data"])], []],
  [
    "prefers a binding to any claim",
    [binding(), data(), claims([one, "released"], [two, "data"])],
    ["data on node1 current 1:/data"],
  ],
  [
    "takes a volume without a binding to be on the network",
    [data()],
    ["data on node1 current shared 1:/data"],
  ],
  [
    "doesn't take a global service's volume to be on the network",
    [data({ slot: 0 })],
    ["data on node1 current 0:/data"],
  ],
  [
    "keeps a shared directory shared",
    [data({ source: "/nfs", isShared: true })],
    ["/nfs on node1 current shared 1:/data"],
  ],
  [
    "makes one record of the spellings of a path",
    [data({ source: "/srv/a/" }), data({ source: "/srv//a", service: "app_web", target: "/a" })],
    ["/srv/a on node1 current 1:/data 1:/a"],
  ],
  [
    "accepts paths that aren't ASCII",
    [
      data({ source: "/srv/données", target: "/é" }),
      { [`shared-storage/${pathInKey("/srv/données")}`]: ["replicas"] },
    ],
    ["/srv/données on node1 current 1:/é"],
  ],
  [
    "accepts a path that is too long for a key",
    [data({ source: longPath })],
    [`${longPath} on node1 current 1:/data`],
  ],
  [
    "drops system directories by their source, not their target",
    [
      data({ source: "/var/log/app", target: "/logs" }),
      data({ source: "/tmp/app", target: "/scratch" }),
      data({ source: "/srv/logs", target: "/var/log/app" }),
    ],
    ["/srv/logs on node1 current 1:/var/log/app"],
  ],
] as const)
  test(title, async () => {
    const store = await migrate("cluster", ...records);
    assert.deepEqual(copiesIn(store), expected);
    const others = Array.from(store.range(""), ({ key }) => key).filter(
      (key) => !/^(storage|nodes)\//.test(key),
    );
    assert.deepEqual(others, []);
  });

test("disputes a superseded binding, and knows which copy is newer", async () => {
  const store = await migrate("cluster", binding({ node: two, supersededBy: one }), data({ node: two }));
  assert.deepEqual(copiesIn(store), ["data on node1 disputed 1:/data", "data on node2 disputed 1:/data"]);
  assert.match(
    whyDisputed(viewIn(store), "data") ?? "",
    /has volume data on node2, but node1 reports a newer/,
  );
});

test("dates a released copy by the move that left it behind", async () => {
  const store = await migrate("cluster", binding(), data(), claims([two, "released", 5]));
  const released = { source: "data", node: two, state: "released", users: [], changed: 10, created: 5 };
  assert.deepEqual(storageTable.get(store, `${two.id}/data`), released);
});

test("keeps a project directory and the paths in it together, even under /tmp", async () => {
  const store = await migrate(
    "cluster",
    binding({ volume: "app.project", directory: "/tmp/app" }),
    data({ source: "/tmp/app/state", project: "app.project" }),
  );
  assert.deepEqual(copiesIn(store), [
    "/tmp/app/state on node1 current 1:/data",
    "app.project on node1 current 1:/tmp/app",
  ]);
  const [path, project] = storageTable.list(store);
  assert.deepEqual([path?.volume, project?.directory], ["app.project", "/tmp/app"]);
});

test("forgets only the local directories of a service with automatic failover", async () => {
  const store = await migrate(
    "cluster",
    service(await load({ "x-weft-failover": "auto" })),
    binding(),
    data(),
    data({ source: "/srv/cache", target: "/cache" }),
    data({ source: "/nfs", target: "/nfs", isShared: true }),
    { "tasks/n/t": { service: serviceId, spec: { desiredState: "running" }, status: { state: "running" } } },
  );
  assert.deepEqual(copiesIn(store), ["/nfs on node1 current shared 1:/nfs", "data on node1 current 1:/data"]);
  assert.equal(store.get("tasks/n/t").spec.failover, "auto");
});

for (const source of ["data", "/srv/data"])
  test(`leaves each replica with its own copy of ${source}`, async () => {
    const spec = await load({ volumes: [`${source}:/data`], scale: 2 }, { data: { name: "data" } });
    const records = [one, two].flatMap((node, at) => [
      data({ source, node, slot: at + 1 }),
      source === "data" ? binding({ node, slot: at + 1 }) : {},
    ]);
    const store = await migrate("cluster", ...records);
    assert.deepEqual([pinnedTo(store, spec, 1), pinnedTo(store, spec, 2)], [["node1"], ["node2"]]);
  });

const anonymous = { source: "app_db.anonymous.var-lib-my--db", target: "/var/lib/my-db" };

/** Returns a spec as the loader of format 4 produced it, with a name for its anonymous volume. */
function named(spec: ServiceSpec, Source = anonymous.source) {
  const old = asJson(spec);
  const Volume = { Options: {}, Labels: { "weft.stack": "app" } };
  Object.assign(old.Container.Command.Mounts[0], { Source, Volume });
  return old;
}

test("turns an anonymous volume that Compose named into what the same file loads as today", async () => {
  const spec = await load({ volumes: [`${anonymous.target}/`] });
  const stored = (one: object) => service(one, { previous: { spec: one, taskVersion: 1 } });
  const undo = (one: object) => [{ name: "app_db", before: one }, { name: "app_web" }];
  const lastDeploy = {
    isFirst: false,
    isPartial: false,
    services: undo(named(spec)),
    policies: [],
    versions: {},
  };
  const store = await migrate(
    "cluster",
    { ...stored(named(spec)), "last-deploys/app": lastDeploy },
    binding({ volume: anonymous.source }),
    data(anonymous),
  );
  assert.deepEqual(store.get("services/s"), stored(spec)["services/s"]);
  assert.deepEqual(store.get("rollback-targets/app/000000001").services, undo(spec));
  assert.deepEqual(pinnedTo(store, spec), ["node1"]);
});

for (const [what, specOf] of [
  [
    "that was scaled to several replicas",
    async () => named(await load({ volumes: [anonymous.target], scale: 2 })),
  ],
  [
    "that was changed to start-first",
    async () =>
      named(await load({ volumes: [anonymous.target], deploy: { update_config: { order: "start-first" } } })),
  ],
  [
    "in a system directory",
    async () => named(await load({ volumes: ["/var/log"] }), "app_db.anonymous.var-log"),
  ],
  ["a path that is not ASCII", async () => named(await load({ volumes: ["/é"] }), "app_db.anonymous.--")],
  [
    "that the file mounts by name",
    () => load({ volumes: [`old:${anonymous.target}`] }, { old: { external: true, name: anonymous.source } }),
  ],
] as const)
  test(`keeps the name of an anonymous volume ${what}`, async () => {
    const spec = await specOf();
    assert.deepEqual((await migrate("cluster", service(spec))).get("services/s").spec, spec);
  });

test("converts the records that a host has saved for a restore", async () => {
  const saved = {
    Bindings: Object.values(binding({ changed: 20 })),
    Data: [data({ stack: "app" }), data({ source: "/srv/é", target: "/é" })].flatMap(Object.values),
  };
  const store = await migrate("host", { "own/services/storage/own": saved });
  const [copy, user] = [
    { node: one, state: "current" },
    { service: "app_db", slot: 1 },
  ];
  assert.deepEqual(savedTable.get(new DirStore(store, "own/services/"), "own")?.Records, [
    { ...copy, source: "data", changed: 20, users: [{ ...user, target: "/data", stack: "app" }] },
    { ...copy, source: "/srv/é", changed: 10, users: [{ ...user, target: "/é" }] },
  ]);
});

const twoNodes = [binding(), data(), data({ service: "app_web", source: "/srv/web", node: two })];

test("leaves a node with its own records", async () => {
  const task = { service: serviceId, node: one.id, spec: {}, status: {} };
  const store = await migrate("replica", ...twoNodes, { [`tasks/${one.id}/t`]: task });
  assert.deepEqual(copiesIn(store), ["data on node1 current 1:/data"]);
});

test("a node without tasks keeps the records of a stopped service", async () => {
  assert.ok(copiesIn(await migrate("replica", ...twoNodes)).includes("data on node1 current 1:/data"));
});

for (const [what, spec, state, keepsVolumes] of [
  ["a running task", { desiredState: "running" }, "running", true],
  ["a task that is being stopped", { desiredState: "shutdown" }, "running", true],
  ["a task that was replaced", { desiredState: "shutdown" }, "shutdown", undefined],
  ["a one-off", { desiredState: "running", isOneOff: true }, "running", undefined],
] as const)
  test(`a node ${keepsVolumes ? "keeps" : "doesn't keep"} the anonymous volumes of ${what} without hearing from a manager`, async () => {
    const store = await migrate("replica", {
      "tasks/n/t": { service: "s", node: "n", spec, status: { state } },
    });
    assert.equal(store.get("tasks/n/t").spec.keepsVolumes, keepsVolumes);
  });

test("doesn't keep a job's anonymous volumes, and drops consent that came from history", async () => {
  const task = (sharing: string) => ({
    service: serviceId,
    spec: { desiredState: "running", sharing, movedFrom: "node2" },
    status: { state: "running", hasImageVolume: true },
  });
  const job = service(await load({ deploy: { mode: "replicated-job" } }));
  const store = await migrate("cluster", job, { "tasks/n/a": task("tasks"), "tasks/n/b": task("anyone") });
  const migrated = { service: serviceId, spec: { desiredState: "running" }, status: { state: "running" } };
  assert.deepEqual(store.get("tasks/n/a"), migrated);
  assert.deepEqual(store.get("tasks/n/b").spec, { desiredState: "running", sharing: "anyone" });
});

test("leaves the last phase of a WireGuard cluster to the leader, and other clusters unencrypted", async () => {
  for (const step of ["cluster", "replica"] as const)
    for (const [fabric, added] of [
      [{ dataPort: 4789 }, {}],
      [{ wireguardSubnet: "198.19.0.0/16" }, { wireguardPhase: "require" }],
    ]) {
      const store = await migrate(step, { "fabric/settings": fabric });
      assert.deepEqual(store.get("fabric/settings"), { ...fabric, ...added });
    }
});

test("drops the address from a manager's etcd record, and keeps the rest", async () => {
  const etcd = { member: "7", certificate: "certificate", key: "key" };
  const member = (more: object) => ({
    node: one.id,
    management: { store: "etcd", etcd: { ...etcd, ...more } },
  });
  const migrated = async (record: object) =>
    (await migrate("host", { "node/member/own": record })).get("node/member/own");
  assert.deepEqual(await migrated(member({ address: "192.0.2.1" })), member({}));
  for (const other of [{ node: one.id }, { node: one.id, management: { store: "own" } }])
    assert.deepEqual(await migrated(other), other);
});

test("gives each stack the names of its services", async () => {
  const db = await load({ container_name: "Postgres", networks: { default: { aliases: ["store"] } } });
  const agent = { ...(await load({ network_mode: "host" })), Name: "app_agent" };
  const store = await migrate("cluster", service(db), {
    "services/agent": { id: "agent", updated: 10, version: 1, spec: agent },
    "services/run": {
      updated: 10,
      version: 1,
      id: "run",
      spec: { ...agent, Name: "app_agent-run-1" },
      oneOff: { service: "app_agent" },
    },
    "services/other": { id: "other", updated: 10, version: 1, spec: { ...db, Name: "other", Labels: {} } },
  });
  assert.deepEqual(
    [...stackNameTable.entries(store)],
    [["app", { stack: "app", names: ["agent", "db", "postgres", "store"] }]],
  );
});

for (const [what, last, fields, expected] of [
  ["no record of its last deploy", undefined, {}, "1 succeeded target"],
  ["only one deploy", { isFirst: true }, {}, "1 succeeded target"],
  ["a previous deploy", {}, {}, "2 succeeded target, 1 succeeded target"],
  ["an interrupted deploy", { isPartial: true }, {}, "2 failed, 1 succeeded target"],
  [
    "a failed update",
    {},
    { update: { state: "rolled-back", since: 3, failure: { version: 2 } } },
    "2 failed, 1 succeeded target",
  ],
] as const)
  test(`gives a history to a stack with ${what}`, async () => {
    const [before, spec] = [await load({ image: "db:1" }), await load({ image: "db:2" })];
    const services = [{ name: "app_db", before, replicas: 1 }];
    const lastDeploy = {
      isFirst: false,
      isPartial: false,
      services,
      policies: [],
      versions: { app_db: 2 },
      ...last,
    };
    const store = await migrate(
      "cluster",
      service(spec, fields),
      last ? { "last-deploys/app": lastDeploy } : {},
    );
    const history = historyOf(store, "app");
    assert.equal(
      history.map((one) => `${one.Number} ${one.State}${one.IsRollbackTarget ? " target" : ""}`).join(", "),
      expected,
    );
    assert.deepEqual([...store.range("last-deploys/")], []);
    if (history.length === 1) return;
    await store.transact((transaction) =>
      transaction.put("services/s", {
        id: serviceId,
        created: 1,
        updated: 1,
        version: 2,
        taskVersion: 2,
        spec: asJson(spec),
      }),
    );
    assert.deepEqual(planRollback(store, "app", {}).deploy.Services, asJson([before]));
  });

test("frees the addresses that an interrupted deploy had reserved", async () => {
  const store = await migrate("cluster", {
    "pending-services/app/app_db": { id: "pending", spec: {} },
    "fixed-addresses/net/10.0.0.1": "pending",
    "fixed-addresses/net/10.0.0.2": "pending",
    "taken/net/10.0.0.2": "node",
    "fixed-addresses/net/10.0.0.3": "other",
  });
  assert.deepEqual(
    Array.from(store.range("fixed-addresses/"), ({ value }) => value),
    ["net", "other"],
  );
  assert.deepEqual([...store.range("pending-services/")], []);
});

test("marks stored failures as private, since they may quote a command or its output", async () => {
  const message = "health check exited with code 1: canary";
  const task = (state: string) => ({
    [`tasks/${state}`]: {
      service: serviceId,
      spec: {},
      status: { state, message, restarts: { count: 1, reason: message } },
    },
  });
  const fields = {
    update: { state: "paused", since: 1, message },
    schedule: { history: [{ message }, { message: "" }] },
  };
  const store = await migrate(
    "cluster",
    service(await load({}), fields),
    ...["failed", "rejected", "pending"].map(task),
  );
  const { update, schedule } = store.get("services/s");
  const statuses = ["failed", "rejected", "pending"].map((state) => store.get(`tasks/${state}`).status);
  const marked = `“${message}”`;
  assert.deepEqual(
    [update, ...schedule.history, ...statuses].map((one) => one.message),
    [marked, marked, "", marked, marked, message],
  );
  assert.deepEqual(statuses[2].restarts, { count: 1, reason: marked });
});
