import assert from "node:assert/strict";
import { test } from "node:test";
import { sharingNotices } from "../../../src/services/manager/writer-checks.ts";
import { nfs } from "./stateful-world.ts";
import {
  type Definition,
  external,
  hostPath,
  on,
  outcomeOf,
  owned,
  type Step,
  StorageWorld,
} from "./storage-world.ts";

const deploy =
  (db: Definition = {}, others = {}): Step =>
  (world) =>
    world.deploy({ db, ...others });
const update =
  (fields: object): Step =>
  (world) =>
    world.update("app_db", fields);
const run =
  (request = {}): Step =>
  (world) =>
    world.runOnce("app_db", request);
const compose =
  (image: string, command: string, source?: string): Step =>
  (world) =>
    world.runs(image, command, source);

const web = { Image: "web" };
const two = { Replicas: 2 };
const startFirst = { Update: { Order: "start-first" } };
const optIn = { AllowMultipleWriters: true };
const [onExternal, onHostPath] = [{ Mounts: [external] }, { Mounts: [hostPath()] }];

const accepted = /^accepted$/;
const copyOfTask = /task app_db\.1\.\w+ (is writing|writes) to \S+ with the same image and command/;
const nextToOld = /container old on host1 is writing/;
const replicas = /several replicas would write to/;

/** The last step of each case is the command under test. */
const cases: Readonly<Record<string, readonly [RegExp, ...Step[]]>> = {
  "a one-off with the service's command": [copyOfTask, deploy(), run()],
  "a one-off that spells out the image's command": [copyOfTask, deploy(), run({ Args: ["serve"] })],
  "a one-off on a host path": [copyOfTask, deploy(onHostPath), run()],
  "a one-off of a service with several replicas": [/same image and command/, deploy(two), run()],
  "a one-off with another command": [accepted, deploy(), run({ Args: ["psql"] })],
  "a one-off with the opt-in": [accepted, deploy(), run(optIn)],
  "a one-off of a stopped service": [accepted, deploy({ Replicas: 0 }), run()],
  "scaling up next to such a one-off": [
    /task app_db\.run\./,
    deploy({ Replicas: 0 }),
    run(),
    update({ Replicas: 1 }),
  ],
  "a one-off of a scheduled job between runs": [
    accepted,
    deploy({ Mode: "replicated-job", Schedule: "@yearly" }),
    run(),
  ],
  "a one-off of a job that has ended": [
    accepted,
    deploy({ Mode: "replicated-job", Restart: { Condition: "none" } }),
    (world) => world.fail(world.running[0] ?? assert.fail()),
    run(),
  ],

  "adopting a volume from the same program": [nextToOld, compose("postgres:16", "serve"), deploy()],
  "adopting a volume from another image": [nextToOld, compose("backup", "watch"), deploy()],
  "adopting an external volume from another command": [
    nextToOld,
    compose("postgres", "tuned"),
    deploy(onExternal),
  ],
  "sharing an external volume with another image": [accepted, compose("backup", "watch"), deploy(onExternal)],
  "sharing a host path with another image": [
    accepted,
    compose("backup", "watch", "/srv/data"),
    deploy(onHostPath),
  ],
  "sharing a host path with the same image": [
    nextToOld,
    compose("postgres", "tuned", "/srv/data"),
    deploy(onHostPath),
  ],
  "using the same host path on another node": [
    accepted,
    compose("postgres", "serve", "/srv/data"),
    deploy({ ...onHostPath, ...on(2) }),
  ],
  "reading a volume that is in use": [
    accepted,
    compose("postgres", "serve"),
    deploy({ Mounts: [{ ...owned(), ReadOnly: true }] }),
  ],
  "adopting a volume by scaling up": [
    nextToOld,
    compose("postgres", "tuned"),
    deploy({ Replicas: 0 }),
    update({ Replicas: 1 }),
  ],
  "restarting next to a later backup tool": [
    accepted,
    deploy(),
    compose("backup", "watch"),
    (world) => world.restart("app_db"),
  ],
  "restarting next to a later copy": [
    nextToOld,
    deploy(),
    compose("postgres", "serve"),
    (world) => world.restart("app_db"),
  ],
  "restarting while the node doesn't respond": [
    accepted,
    deploy(),
    (world) => world.silent.add(world.nodes[0]?.id ?? assert.fail()),
    (world) => world.restart("app_db"),
  ],

  "the same file under another name": [
    copyOfTask,
    deploy(onExternal),
    (world) => world.deploy({ db: onExternal }, { name: "new" }),
  ],
  "another stack on a network volume, on another node": [
    copyOfTask,
    deploy({ Mounts: [nfs], ...on(1) }),
    (world) => world.deploy({ db: { Mounts: [nfs], ...on(2) } }, { name: "new" }),
  ],
  "a volume that stands for the same host path": [
    copyOfTask,
    deploy(onHostPath),
    (world) => {
      const Volume = { Options: { type: "none", o: "bind", device: "/srv/data" } };
      return world.create("new", { Mounts: [{ ...external, Source: "alias", Volume }] });
    },
  ],
  "creating a copy of a stack's service": [copyOfTask, deploy(web), (world) => world.create("new", web)],
  "creating a backup service": [accepted, deploy(), (world) => world.create("backup", web)],
  "restarting next to a service with the opt-in": [
    accepted,
    deploy(),
    (world) => world.create("new", optIn),
    (world) => world.restart("app_db"),
  ],
  "a copy of a task that predates its opt-in": [
    copyOfTask,
    deploy(),
    update(optIn),
    (world) => world.create("new"),
  ],
  "renaming without --prune": [
    /--prune/,
    deploy(web),
    (world) => world.deploy({ pg: { ...web, Args: ["tuned"] } }),
  ],
  "renaming with --prune": [accepted, deploy(), (world) => world.deploy({ pg: {} }, { prune: true })],
  "scaling up the previous name": [
    /task app_pg\.1/,
    deploy({ Replicas: 0 }),
    (world) => world.deploy({ pg: {} }),
    update({ Replicas: 1 }),
  ],

  "new replicas": [accepted, deploy(two)],
  "new copies": [accepted, deploy({}, { twin: {} })],
  "redeploying stated sharing": [
    accepted,
    deploy({ ...two, ...startFirst }),
    (world) => world.remove("app_db"),
    deploy({ ...two, ...startFirst }),
  ],
  "adding replicas to uploads": [accepted, deploy(web), deploy({ ...web, ...two })],
  "adding replicas to a database": [replicas, deploy(), deploy(two)],
  "adding replicas to a database on a host path": [
    replicas,
    deploy(onHostPath),
    deploy({ ...onHostPath, ...two }),
  ],
  "adding start-first to a stopped database on a host path": [
    /with start-first/,
    deploy(onHostPath),
    update({ Replicas: 0 }),
    deploy({ ...onHostPath, ...startFirst }),
  ],
  "adding replicas below the VOLUME": [
    replicas,
    deploy({ Mounts: [owned("data", "/data/17")] }),
    deploy({ Mounts: [owned("data", "/data/17")], ...two }),
  ],
  "adding replicas with an image that no node has yet": [
    replicas,
    deploy(),
    deploy({ Image: "postgres:18", ...two }),
  ],
  "adding replicas to a database with the opt-in": [accepted, deploy(), deploy({ ...two, ...optIn })],
  "adding start-first to a database": [/with start-first/, deploy(), deploy(startFirst)],
  "adding start-first rollbacks to a database": [
    /with start-first/,
    deploy(),
    deploy({ Rollback: startFirst.Update }),
  ],
  "adding a copy of a database": [copyOfTask, deploy(), deploy({}, { twin: {} })],
  "adding a copy that has its own node": [accepted, deploy(on(1)), deploy(on(1), { twin: on(2) })],
  "adding another command to a database": [accepted, deploy(), deploy({}, { dump: { Args: ["dump"] } })],
  "recreating a database as a global service": [
    replicas,
    deploy(),
    (world) => world.remove("app_db"),
    deploy({ Mode: "global" }),
  ],
  "replicas on a database from Compose": [replicas, (world) => world.has("data"), deploy(two)],
  "replicas on a volume from Swarm": [
    accepted,
    (world) => world.has("data", { IsFromSwarm: true }),
    deploy(two),
  ],
  "creating a copy of a service without a stack": [
    accepted,
    (world) => world.create("a", web),
    (world) => world.create("b", web),
  ],
  "creating a copy of a database without a stack": [
    /task a\.1/,
    (world) => world.create("a"),
    (world) => world.create("b"),
  ],

  "scaling a single writer": [replicas, deploy(web), update(two)],
  "scaling a single writer that starts first": [replicas, deploy({ ...web, ...startFirst }), update(two)],
  "scaling with the opt-in": [accepted, deploy(), update({ ...two, ...optIn })],
  "scaling back up": [accepted, deploy(two), update({ Replicas: 1 }), update({ Replicas: 3 })],
  "scaling with a volume per slot": [
    accepted,
    deploy({ Mounts: [owned("data{{.Task.Slot}}")] }),
    update(two),
  ],
  "scaling with a mounted file": [
    accepted,
    (world) => world.has("/etc/localtime", { Content: "file" }),
    deploy({ Mounts: [hostPath("/etc/localtime")] }),
    update(two),
  ],
  "updating to start-first": [/with start-first/, deploy(web), update(startFirst)],
};
for (const [what, [expected, ...steps]] of Object.entries(cases))
  test(`${expected === accepted ? "accepts" : "refuses"} ${what}`, async () =>
    assert.match(await outcomeOf(steps), expected));

test("warns about stated sharing, and tells the nodes to allow it", async () => {
  for (const [db, others, warning, sharing] of [
    [{}, {}, /^$/, undefined],
    [{ ...onHostPath, ...two }, {}, replicas, "tasks"],
    [
      { Mounts: [{ ...hostPath("/srv/données"), Target: "/données" }], ...two },
      {},
      /to \/srv\/données/,
      "tasks",
    ],
    [{ Mode: "global" }, {}, /^$/, "tasks"],
    [{ Mode: "global", Mounts: [nfs] }, {}, replicas, "tasks"],
    [{ Mode: "global", ...onHostPath }, {}, /^$/, "tasks"],
    [startFirst, {}, /with start-first/, "tasks"],
    [{}, { twin: {} }, /service app_twin writes to \S+ with the same image and command/, "tasks"],
    [{}, { web, twin: web }, /^$/, "tasks"],
    [{ ...startFirst, ...optIn }, {}, /^$/, "anyone"],
    [{ ...startFirst, Mounts: [{ ...owned(), ReadOnly: true }] }, {}, /^$/, undefined],
  ] as const) {
    const world = await StorageWorld.create();
    await deploy(db, others)(world);
    assert.match(sharingNotices(world.store, world.services.find("app_db")).join(), warning);
    assert.deepEqual(new Set(world.running.map(({ spec }) => spec.sharing)), new Set([sharing]));

    await run({ Args: ["psql"] })(world);
    const oneOff = world.running.find(({ spec }) => spec.isOneOff) ?? assert.fail();
    assert.equal(oneOff.spec.sharing, sharing === "anyone" ? sharing : undefined);
  }
});
