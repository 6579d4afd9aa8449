import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { MemoryStore } from "../../../../src/core/store/index.ts";
import { Tables } from "../../../../src/network/cnm/records/tables.ts";
import { endpointRecord, idOf, networkRecord, sandboxRecord } from "../samples.ts";

const hasCode = (code: Parameters<typeof isWeftError>[1]) => (error: unknown) => isWeftError(error, code);

async function loaded(
  networks: readonly ReturnType<typeof networkRecord>[],
  endpoints: readonly ReturnType<typeof endpointRecord>[] = [],
  sandboxes: readonly ReturnType<typeof sandboxRecord>[] = [],
): Promise<Tables> {
  const store = new MemoryStore();
  const writer = new Tables();
  await store.transact((transaction) => {
    for (const one of networks) writer.networks.put(transaction, one);
    for (const one of endpoints) writer.endpoints.put(transaction, one);
    for (const one of sandboxes) writer.sandboxes.put(transaction, one);
  });
  const tables = new Tables();
  tables.load(store);
  return tables;
}

test("finds a network by ID, name or ID prefix", async () => {
  const tables = await loaded([networkRecord("n1"), networkRecord("n2")]);
  for (const text of ["n1", idOf("n1"), idOf("n1").slice(0, 8)])
    assert.equal(tables.findNetwork(text).name, "n1");
  for (const text of ["n", "", "zz"])
    assert.throws(() => tables.findNetwork(text), hasCode("NETWORK_NOT_FOUND"));
});

test("a name takes precedence over another network's ID prefix", async () => {
  const name = idOf("n1").slice(0, 4);
  const tables = await loaded([networkRecord("n1"), networkRecord(name)]);
  assert.equal(tables.findNetwork(name).name, name);
});

test("rejects an ambiguous ID prefix, ignoring networks that are being deleted", async () => {
  const similar = (name: string, digit: string, state: "ready" | "deleting") =>
    // IDs are 64 hex digits.
    networkRecord(name, { id: `${"a".repeat(63)}${digit}` as ReturnType<typeof idOf>, state });
  const both = await loaded([similar("n1", "1", "ready"), similar("n2", "2", "ready")]);
  assert.throws(() => both.findNetwork("aaaa"), hasCode("AMBIGUOUS_ID"));
  const one = await loaded([similar("n1", "1", "ready"), similar("n2", "2", "deleting")]);
  assert.equal(one.findNetwork("aaaa").name, "n1");
});

test("lookups skip networks, endpoints and sandboxes that are being deleted", async () => {
  const tables = await loaded(
    [networkRecord("n1", { state: "deleting" }), networkRecord("n2")],
    [endpointRecord("n2", "e1", { state: "deleting" })],
    [sandboxRecord("c1", { state: "deleting" })],
  );
  for (const text of ["n1", idOf("n1")])
    assert.throws(() => tables.findNetwork(text), hasCode("NETWORK_NOT_FOUND"));
  assert.throws(() => tables.findSandbox("c1"), hasCode("SANDBOX_NOT_FOUND"));
  assert.throws(() => tables.findEndpoint(networkRecord("n2"), "e1"), hasCode("ENDPOINT_NOT_FOUND"));
  tables.claimNetworkName("n1", idOf("other"));
  tables.claimContainer("c1", idOf("other"));
  tables.claimEndpointName(networkRecord("n2"), "e1", idOf("other"));
});

test("a network, container or endpoint name cannot be reused until it is released", async () => {
  const tables = await loaded([networkRecord("n1")], [endpointRecord("n1", "e1")], [sandboxRecord("c1")]);
  const network = networkRecord("n1");
  assert.throws(() => tables.claimNetworkName("n1", idOf("x")), hasCode("NETWORK_EXISTS"));
  assert.throws(() => tables.claimContainer("c1", idOf("x")), hasCode("SANDBOX_EXISTS"));
  assert.throws(() => tables.claimEndpointName(network, "e1", idOf("x")), hasCode("ENDPOINT_EXISTS"));
  tables.freeContainer("c1", idOf("x"));
  assert.throws(
    () => tables.claimContainer("c1", idOf("x")),
    hasCode("SANDBOX_EXISTS"),
    "only the owner can free it",
  );
  tables.freeNetworkName("n1");
  tables.freeContainer("c1", idOf("c1"));
  tables.freeEndpointName(network.id, "e1");
  tables.claimNetworkName("n1", idOf("x"));
  tables.claimContainer("c1", idOf("x"));
  tables.claimEndpointName(network, "e1", idOf("x"));
});

test("rejects names that differ only in case, since DNS is case-insensitive", async () => {
  const tables = await loaded([networkRecord("Net")], [endpointRecord("Net", "E1")], [sandboxRecord("FOO")]);
  const network = networkRecord("Net");
  assert.throws(
    () => tables.claimNetworkName("net", idOf("x")),
    /^WeftError: network .* net already exists \(as Net\)$/,
  );
  assert.throws(
    () => tables.claimContainer("foo", idOf("x")),
    /^WeftError: .* container foo already exists \(as FOO\)$/,
  );
  assert.throws(() => tables.claimEndpointName(network, "e1", idOf("x")), hasCode("ENDPOINT_EXISTS"));
  assert.throws(() => tables.findSandbox("foo"), hasCode("SANDBOX_NOT_FOUND"));
});

test("lists a container's active endpoints in the order they were connected", async () => {
  const endpoints = [
    endpointRecord("n1", "third", { sandbox: "c1", order: 3 }),
    endpointRecord("n2", "first", { sandbox: "c1", order: 1 }),
    endpointRecord("n3", "leaver", { sandbox: "c1", order: 2, leaving: true }),
    endpointRecord("n4", "elsewhere", { sandbox: "c2" }),
  ];
  const tables = await loaded([], endpoints, []);
  const names = () => tables.endpointsIn(idOf("c1")).map(({ name }) => name);
  assert.deepEqual(names(), ["first", "third"]);
  // Rewriting a record must not change the order.
  tables.setEndpoint(endpointRecord("n2", "first", { sandbox: "c1", order: 1 }));
  assert.deepEqual(names(), ["first", "third"]);
  tables.setEndpoint(endpointRecord("n2", "first"));
  assert.deepEqual(names(), ["third"]);
  tables.removeEndpoint(idOf("n1/third"));
  assert.deepEqual(names(), []);
});

test("a deferred write never resurrects a deleted record", async () => {
  const store = new MemoryStore();
  const { networks, endpoints } = new Tables();
  const id = idOf("n1");
  const read = () => store.get(`networks/${id}`);
  await store.transact((transaction) =>
    networks.put(transaction, networkRecord("n1", { state: "deleting" })),
  );
  await store.transact((transaction) => networks.putReady(transaction, id));
  assert.deepEqual(read(), networkRecord("n1", { state: "deleting" }));
  await store.transact((transaction) => networks.delete(transaction, id));
  await store.transact((transaction) => networks.putReady(transaction, id));
  assert.equal(read(), undefined);
  const leaving = endpointRecord("n1", "e", { sandbox: "c1", leaving: true, state: "deleting" });
  await store.transact((transaction) => endpoints.put(transaction, leaving));
  await store.transact((transaction) => endpoints.putDisconnected(transaction, leaving.id));
  assert.deepEqual(
    store.get(`endpoints/${leaving.id}`),
    JSON.parse(JSON.stringify({ ...leaving, join: undefined })),
  );
});
