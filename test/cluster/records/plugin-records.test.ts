import assert from "node:assert/strict";
import { test } from "node:test";
import {
  addressLeaseTable,
  asFailure,
  leasedIn,
  leasesOf,
} from "../../../src/cluster/records/plugin-records.ts";
import { newId, parseAddress, parsePrefix, systemRandom, WeftError } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";

test("lists the container IPs that an IPAM plugin has allocated for a network, in ascending order", async () => {
  const [store, network, other] = [new MemoryStore(), newId(systemRandom), newId(systemRandom)];
  const response = (last: number) => parseAddress(`10.0.0.${last}`);
  const leases = [
    { response: response(10) },
    { response: response(9) },
    {},
    { response: response(1), isReserved: true },
    { response: response(2), isReleasing: true },
    { response: response(3), network: other, plugin: "other" },
  ] as const;
  const common = { plugin: "acme", network, poolId: "1", pool: parsePrefix("10.0.0.0/24") };
  await store.transact((transaction) => {
    for (const [at, own] of leases.entries()) {
      const lease = { ...common, request: { options: {} }, ...own };
      addressLeaseTable.put(transaction, `${lease.network}/${at}`, lease);
    }
  });
  assert.deepEqual(leasedIn(store, network), ["10.0.0.9", "10.0.0.10"]);
  assert.deepEqual(
    leasesOf(store, addressLeaseTable, "other").map(([key]) => key),
    [`${other}/5`],
  );
});

test("reports an unrecognized plugin error as INVALID_DRIVER_RESPONSE", () => {
  assert.deepEqual([new WeftError("PLUGIN_UNREACHABLE", "gone"), "odd"].map(asFailure), [
    { code: "PLUGIN_UNREACHABLE", message: "gone" },
    { code: "INVALID_DRIVER_RESPONSE", message: "odd" },
  ]);
});
