import assert from "node:assert/strict";
import { test } from "node:test";
import { relaysAmong } from "../../../src/cluster/wireguard/wireguard-peers.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { nodeRecord } from "../manager/node-fixture.ts";

test("the relays are the first 14 of the managers and the marked workers, in the same order on each node", () => {
  const nodes = Array.from({ length: 20 }, (_, index) => index + 1).map((number) =>
    nodeRecord(newId(systemRandom), {
      number,
      role: number < 3 ? "manager" : "worker",
      ...(number > 4 && { isRelay: true }),
    }),
  );
  assert.deepEqual(
    relaysAmong(nodes.toReversed()).map(({ number }) => number),
    [1, 2, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16],
  );
});
