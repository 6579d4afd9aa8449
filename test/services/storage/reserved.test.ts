import assert from "node:assert/strict";
import { test } from "node:test";
import { changeStorage } from "../../../src/services/storage/record.ts";
import { reservedVolumes } from "../../../src/services/storage/reserved.ts";
import { nfs, nodeAt } from "../manager/stateful-world.ts";
import { type Definition, forced, on, owned, type Step, StorageWorld } from "./storage-world.ts";

const deploy =
  (db: Definition = {}, key = "db"): Step =>
  (world) =>
    world.deploy({ [key]: db }, { prune: true });
const remove: Step = (world) => world.remove("app_db");
const fill: Step = (world) => Object.assign(world, { fillsAnonymous: true });
const release: Step = (world) =>
  world.store.transact((transaction) =>
    changeStorage(transaction, (storage) => storage.release("data", nodeAt(world, 1), 0)),
  );

for (const [what, steps, expected] of [
  ["a running service", [deploy()], [["data"], []]],
  ["a removed service", [deploy(), remove], [["data"], []]],
  ["a renamed service", [deploy(), deploy({}, "pg")], [["data"], []]],
  [
    "a service that has abandoned one",
    [deploy(), forced(deploy({ Mounts: [owned("new")] }))],
    [["data", "new"], []],
  ],
  ["a service that has yet to start", [deploy({ Replicas: 0, ...on(2) })], [[], ["data"]]],
  ["a service whose copy was released", [deploy({ Replicas: 0 }), release], [[], ["data"]]],
  ["a reader", [deploy({ Mounts: [{ ...owned(), ReadOnly: true }], ...on(2) })], [[], ["data"]]],
  ["a global service", [deploy({ Mode: "global" })], [["data"], ["data"]]],
  ["a removed global service", [deploy({ Mode: "global" }), remove], [[], []]],
  ["a removed service on a network volume", [deploy({ Mounts: [nfs] }), remove], [[], []]],
  ["an image's VOLUME", [fill, deploy({ Mounts: [] }), remove], [["app_db.anonymous.data"], []]],
] as const)
  test(`reserves the volumes of ${what}`, async () => {
    const world = await StorageWorld.create();
    for (const step of steps) await step(world);
    assert.deepEqual(
      world.nodes.map(({ id }) => [...reservedVolumes(world.store, id).keys()].sort()),
      expected,
    );
  });
