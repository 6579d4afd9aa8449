import assert from "node:assert/strict";
import { test } from "node:test";
import { NodeRecords } from "../../../src/cluster/node/node-records.ts";
import { type Id, parseAddress } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/store/index.ts";

const [network, one, two] = ["1", "2", "3"].map((digit) => digit.repeat(64)) as [Id, Id, Id]; // 64 hexadecimal digits

test("a TLS handshake that ends after the store has closed still learns which managers were removed", async () => {
  const store = new MemoryStore();
  const records = new NodeRecords(store);
  await records.take({ Complete: true, Records: { [`removed-managers/${one}`]: true } });
  await store.close();
  assert.deepEqual([records.isRemoved(one), records.isRemoved(two)], [true, false]);
});

test("a node knows who has an address, in whatever order the news of a move comes, and writes nothing for it", async () => {
  const store = new MemoryStore();
  const records = new NodeRecords(store);
  const address = parseAddress("10.0.0.1");
  const assign = (node: Id, value: unknown) =>
    records.take({ Complete: false, Records: { [`assigned/${network}/${node}/10.0.0.0/24`]: value } });
  await assign(one, { addresses: [address] });
  await assign(two, { addresses: [address] });
  await assign(one, { addresses: [] });
  assert.deepEqual(
    [records.addresses.holderOf(network, address), records.addresses.holds(one, network)],
    [two, false],
  );
  await assign(two, null);
  assert.deepEqual([records.addresses.holderOf(network, address), store.revision], [undefined, 0]);
});
