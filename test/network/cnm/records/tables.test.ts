import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { MemoryStore } from "../../../../src/core/store/index.ts";
import type { EndpointRecord } from "../../../../src/network/cnm/index.ts";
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
    for (const one of networks) writer.networks.write(transaction, one.id, one);
    for (const one of endpoints) writer.endpoints.write(transaction, one.id, one);
    for (const one of sandboxes) writer.sandboxes.write(transaction, one.id, one);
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
    [{ ...endpointRecord("n2", "e1"), state: "deleting", join: undefined }],
    [sandboxRecord("c1", { state: "deleting" })],
  );
  for (const text of ["n1", idOf("n1")])
    assert.throws(() => tables.findNetwork(text), hasCode("NETWORK_NOT_FOUND"));
  assert.throws(() => tables.findSandbox("c1"), hasCode("SANDBOX_NOT_FOUND"));
  assert.throws(() => tables.findEndpoint(networkRecord("n2"), "e1"), hasCode("ENDPOINT_NOT_FOUND"));
  tables.assertNetworkNameFree("n1");
  tables.assertContainerNameFree("c1");
  tables.assertEndpointNameFree(networkRecord("n2"), "e1");
});

test("a network, container or endpoint name is in use for as long as a record has it", async () => {
  const [network, endpoint, sandbox] = [networkRecord("n1"), endpointRecord("n1", "e1"), sandboxRecord("c1")];
  const tables = await loaded([network], [endpoint], [sandbox]);
  assert.throws(() => tables.assertNetworkNameFree("n1"), hasCode("NETWORK_EXISTS"));
  assert.throws(() => tables.assertContainerNameFree("c1"), hasCode("SANDBOX_EXISTS"));
  assert.throws(() => tables.assertEndpointNameFree(network, "e1"), hasCode("ENDPOINT_EXISTS"));
  tables.networks.remove(network.id);
  tables.sandboxes.set({ ...sandbox, containerId: "c2" });
  tables.endpoints.set({ ...endpoint, state: "leaving", afterLeave: "deleting" });
  tables.assertNetworkNameFree("n1");
  tables.assertContainerNameFree("c1");
  tables.assertEndpointNameFree(network, "e1");
  assert.throws(() => tables.assertContainerNameFree("c2"), hasCode("SANDBOX_EXISTS"));
});

test("erasing a deleted sandbox doesn't free a name that another one has taken since", async () => {
  const deleted = sandboxRecord("c1", { id: idOf("old"), state: "deleting" });
  const tables = await loaded([], [], [deleted, sandboxRecord("c1")]);
  tables.sandboxes.remove(deleted.id);
  assert.equal(tables.findSandbox("c1").id, idOf("c1"));
});

test("rejects names that differ only in case, since DNS is case-insensitive", async () => {
  const tables = await loaded([networkRecord("Net")], [endpointRecord("Net", "E1")], [sandboxRecord("FOO")]);
  const network = networkRecord("Net");
  assert.throws(
    () => tables.assertNetworkNameFree("net"),
    /^WeftError: network .* net already exists \(as Net\)$/,
  );
  assert.throws(
    () => tables.assertContainerNameFree("foo"),
    /^WeftError: .* container foo already exists \(as FOO\)$/,
  );
  assert.throws(() => tables.assertEndpointNameFree(network, "e1"), hasCode("ENDPOINT_EXISTS"));
  assert.throws(() => tables.findSandbox("foo"), hasCode("SANDBOX_NOT_FOUND"));
});

test("lists a container's active endpoints in the order they were connected", async () => {
  const endpoints: readonly EndpointRecord[] = [
    endpointRecord("n1", "third", { sandbox: "c1", order: 3 }),
    endpointRecord("n2", "first", { sandbox: "c1", order: 1 }),
    {
      ...endpointRecord("n3", "leaver", { sandbox: "c1", order: 2 }),
      state: "leaving",
      afterLeave: "disconnected",
    },
    endpointRecord("n4", "elsewhere", { sandbox: "c2" }),
  ];
  const tables = await loaded([], endpoints, []);
  const names = () => tables.endpointsIn(idOf("c1")).map(({ name }) => name);
  assert.deepEqual(names(), ["first", "third"]);
  // Rewriting a record must not change the order.
  tables.endpoints.set(endpointRecord("n2", "first", { sandbox: "c1", order: 1 }));
  assert.deepEqual(names(), ["first", "third"]);
  tables.endpoints.set(endpointRecord("n2", "first"));
  assert.deepEqual(names(), ["third"]);
  tables.endpoints.remove(idOf("n1/third"));
  assert.deepEqual(names(), []);
});
