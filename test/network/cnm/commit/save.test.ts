import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../../src/core/index.ts";
import { MemoryStore, type Store } from "../../../../src/core/store/index.ts";
import type { CommitContext } from "../../../../src/network/cnm/commit/commit-context.ts";
import {
  listChanges,
  previousRecords,
  type RecordChanges,
  setInMemory,
  writeLater,
  writeNow,
} from "../../../../src/network/cnm/commit/save.ts";
import { withOverrides } from "../../../../src/network/cnm/dry-run/with-overrides.ts";
import { LazyStore } from "../../../../src/network/cnm/records/lazy-store.ts";
import { Tables } from "../../../../src/network/cnm/records/tables.ts";
import { TestClock } from "../deterministic.ts";
import { endpointRecord, networkRecord, sandboxRecord } from "../samples.ts";

function setUp(disk: Store = new MemoryStore()) {
  const store = new LazyStore(disk, new TestClock(), assert.ifError);
  const context = { store, tables: new Tables(), writing: new Set() } as CommitContext; // no other fields are read
  const save = async (requested: RecordChanges, when: "now" | "later" | "never") => {
    const changes = listChanges(context.tables, requested);
    if (when === "now") await writeNow(context, changes);
    if (when === "later") writeLater(context, changes);
    setInMemory(context, changes);
    return changes;
  };
  const keys = () => Array.from(store.range(""), ({ key }) => key.split("/")[0]);
  return { context, store, save, keys };
}

const network = networkRecord("net");

test("an endpoint's address leases are written and deleted with its record", async () => {
  const { save, keys } = setUp();
  const endpoint = endpointRecord("net", "web", { addresses: ["10.0.0.2/24"] });
  await save({ networks: [network] }, "now");
  await save({ endpoints: [{ ...endpoint, state: "allocated", join: undefined }] }, "never");
  assert.deepEqual(keys(), ["networks"]);
  await save({ endpoints: [endpoint] }, "now");
  assert.deepEqual(keys(), ["endpoints", "ipam", "networks"]);
  await save({ removed: { endpoints: [endpoint.id] } }, "now");
  assert.deepEqual(keys(), ["networks"]);
});

test("a record that was never stored can be deleted on a full disk", async () => {
  const transact = () => Promise.reject(new WeftError("DISK_FULL", "the disk is full"));
  const { context, save } = setUp(withOverrides<Store>(new MemoryStore(), { transact }));
  const sandbox = sandboxRecord("web", { state: "draft" });
  await save({ sandboxes: [sandbox] }, "never");
  await assert.rejects(save({ sandboxes: [{ ...sandbox, state: "creating" }] }, "now"), {
    code: "DISK_FULL",
  });
  await save({ sandboxes: [{ ...sandbox, state: "deleting" }] }, "now");
  await save({ removed: { sandboxes: [sandbox.id] } }, "now");
  assert.equal(context.tables.sandboxes.size, 0);
});

for (const [what, newer, expected] of [
  ["overwrites a newer version", { networks: [{ ...network, state: "deleting" }] }, "deleting"],
  ["resurrects a removed record", { removed: { networks: [network.id] } }, undefined],
] as const)
  test(`a deferred write never ${what} that isn't in memory yet`, async () => {
    const { context, store, save } = setUp();
    await save({ networks: [{ ...network, state: "creating" }] }, "now");
    const deferred = await save({ networks: [network] }, "never");
    const changes = listChanges(context.tables, newer);
    await writeNow(context, changes);
    writeLater(context, deferred); // as if it had been queued again after a failed transaction
    await store.flush();
    const stored = new Tables();
    stored.load(store);
    assert.equal(stored.networks.get(network.id)?.state, expected);
  });

test("committing the previous records reverses an addition, an update and a removal", async () => {
  const { context, store, save } = setUp();
  const [kept, removed] = [sandboxRecord("kept"), sandboxRecord("removed")];
  await save({ sandboxes: [kept, removed] }, "now");
  const before = [...store.range("")];
  const changes = await save(
    { networks: [network], sandboxes: [{ ...kept, hostname: "new" }], removed: { sandboxes: [removed.id] } },
    "now",
  );
  await save(previousRecords(changes), "now");
  assert.deepEqual([[...store.range("")], [...context.tables.sandboxes.all()]], [before, [kept, removed]]);
});
