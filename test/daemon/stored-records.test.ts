import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../src/core/store/index.ts";
import { storedRecords, validateRecords } from "../../src/daemon/stored-records.ts";
import { withFakeHost } from "../network/cnm/world.ts";

async function storeWith(key: string, value: unknown): Promise<MemoryStore> {
  const store = new MemoryStore();
  await store.transact((transaction) => transaction.put(key, value));
  return store;
}

for (const [what, key] of [
  ["an unknown table", "widgets/1"],
  ["an unknown collection", "own/widgets/1"],
  ["an unknown cluster table", "manager/widgets/1"],
  ["an unknown index", "manager/indexes/services/color/red/1"],
] as const)
  test(`rejects a key in ${what}`, async () => {
    const store = await storeWith(key, true);
    assert.throws(() => validateRecords(store), {
      code: "STORE",
      message: new RegExp(`^record ${key} belongs to no known table`),
    });
  });

for (const dir of ["manager/", "manager-2/"])
  test(`reports the key of an invalid record in ${dir}, but not its value`, async () => {
    const store = await storeWith(`${dir}secret-data/1`, { data: "swordfish" });
    assert.throws(
      () => validateRecords(store),
      ({ code, message, details }) => {
        assert.equal(code, "STORE");
        assert.match(message, new RegExp(`${dir}secret-data/1`));
        assert.doesNotMatch(message + JSON.stringify(details), /swordfish/);
        return true;
      },
    );
  });

test("accepts a controller's records, and checks a network's driver state", () =>
  withFakeHost(async ({ controller, bare }) => {
    const { id } = await controller.createNetwork("bridge", "front");
    validateRecords(bare.store);
    const network = bare.store.get(`networks/${id}`);
    const { bridge, ...rest } = network.driverState;
    const store = await storeWith(`networks/${id}`, { ...network, driverState: { ...rest, link: bridge } });
    assert.throws(() => validateRecords(store), { code: "STORE", message: /field bridge is invalid/ });
  }));

test("assigns each key to at most one kind of record", () => {
  const prefixes = Object.entries(storedRecords).flatMap(([dir, kinds]) =>
    kinds.map(({ keyPrefix }) => dir + keyPrefix),
  );
  for (const prefix of prefixes)
    assert.deepEqual(
      prefixes.filter((other) => other.startsWith(prefix)),
      [prefix],
    );
});
