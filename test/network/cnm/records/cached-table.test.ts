import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../../src/core/store/index.ts";
import { Tables } from "../../../../src/network/cnm/records/tables.ts";
import { endpointRecord, idOf, networkRecord } from "../samples.ts";
import { withFakeHost } from "../world.ts";

test("rejects a corrupt record and reports its key and field", async () => {
  const store = new MemoryStore();
  const corrupt = { ...networkRecord("net"), pools: "none" };
  await store.transact((transaction) => transaction.put(`networks/${corrupt.id}`, corrupt));
  assert.throws(() => new Tables().load(store), {
    code: "STORE",
    message: new RegExp(`networks/${corrupt.id} because field pools is invalid`),
  });
});

test("updating a record preserves fields written by a newer version", async () => {
  const store = new MemoryStore();
  const newer = { ...networkRecord("net", { state: "creating" }), policy: "strict" };
  await store.transact((transaction) => transaction.put(`networks/${newer.id}`, newer));
  const { networks } = new Tables();
  networks.load(store);
  const loaded = networks.get(newer.id) ?? assert.fail();
  await store.transact((transaction) =>
    networks.write(transaction, loaded.id, { ...loaded, state: "ready" }),
  );
  assert.deepEqual(store.get(`networks/${newer.id}`), { ...newer, state: "ready" });
});

test("loads a stored endpoint even if its backend weight is out of range", async () => {
  const store = new MemoryStore();
  const endpoint = endpointRecord("net", "task", { sandbox: "box" });
  assert.ok(endpoint.state === "connected");
  const backend = { service: idOf("web"), weight: 1000 };
  const tables = new Tables();
  await store.transact((transaction) =>
    tables.endpoints.write(transaction, endpoint.id, { ...endpoint, join: { ...endpoint.join, backend } }),
  );
  tables.load(store);
  assert.deepEqual(tables.endpoints.get(endpoint.id)?.join?.backend, backend);
});

test("refuses to store a network label that is not a string", () =>
  withFakeHost(async (world) => {
    await world.open();
    const labels = JSON.parse('{ "replicas": 3 }'); // possible from plain JavaScript
    await assert.rejects(world.controller.createNetwork("bridge", "net", { labels }), {
      code: "INVALID_OPTION",
      message: /^invalid value for labels\.replicas: /,
    });
    await world.kill();
    assert.deepEqual(world.controller.networks(), []);
  }));
