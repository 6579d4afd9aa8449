import assert from "node:assert/strict";
import { test } from "node:test";
import { type NodeRecord, NodeRecords } from "../../../src/cluster/index.ts";
import { tablesWith } from "../../../src/cluster/manager/tables.ts";
import { type Id, parseAddress, parseMac } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import type { RemoteRecord } from "../../../src/network/cnm/index.ts";
import { checkBackends } from "../../../src/services/agent/backend-claims.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { backendKey, backendTable, virtualIdOf } from "../../../src/services/model/records.ts";

const id = (number: number) => number.toString(16).padEnd(64, "0") as Id; // 64 hexadecimal digits
const [nodeId, network, webId] = [id(1), id(2), id(3)];
const web = virtualIdOf(webId, network);
const vtep = parseAddress("192.0.2.1");
const node = { id: nodeId, labels: { "weft.weight": "3" } } as unknown as NodeRecord; // only these fields are read

function endpoint(number: number, weight?: number, service = web): RemoteRecord {
  const location = { addresses: [], macAddress: parseMac("06:00:00:00:00:01"), vtep };
  return {
    id: id(number),
    network,
    node: nodeId,
    names: [],
    ...location,
    ...(weight !== undefined && { backend: { service, weight } }),
  };
}

/** Validates the endpoints a node announces. By default, two tasks are serving and one is stopping. */
async function validate(
  endpoints: readonly RemoteRecord[],
  { counts = { serving: 2, stopping: 1 }, previous = [] as RemoteRecord[], shutdownNotice = "" } = {},
) {
  const records = new NodeRecords(new MemoryStore(), tablesWith([serviceFeature]));
  const Records = {
    [backendTable.keyPrefix + backendKey(network, webId, nodeId)]: counts,
    [`shutdown-notices/${nodeId}`]:
      shutdownNotice === "" ? null : { Run: nodeId, Reason: shutdownNotice, Endpoints: [] },
  };
  await records.apply({ Complete: true, Records });
  const reasons: string[] = [];
  const kept = checkBackends({
    records,
    node,
    network,
    endpoints,
    previous,
    reject: (_, why) => reasons.push(why),
  });
  return { kept, reasons, weights: kept.map(({ backend }) => backend?.weight) };
}

test("a node cannot attract extra traffic by advertising more load balancer backends or higher weights", async () => {
  const claimed = (weights: readonly number[], service = web) =>
    weights.map((weight, i) => endpoint(i + 10, weight, service));
  assert.deepEqual((await validate(claimed([100, 0, 1, 1]))).weights, [3, 0, 3, 0]);
  assert.deepEqual((await validate(claimed([1]), { shutdownNotice: "shutdown" })).weights, [0]);
  assert.deepEqual((await validate(claimed([1]), { shutdownNotice: "restart" })).weights, [3]);
  for (const other of [virtualIdOf(id(4), network), virtualIdOf(webId, id(4))])
    assert.deepEqual((await validate(claimed([1, 0], other))).weights, [undefined, undefined]);
});

test("a node can advertise at most one active and one inactive load balancer backend per task", async () => {
  for (const [announced, expected] of [
    ["11111111", "11000---"],
    ["00000000", "000-----"],
    ["00001011", "00--1-10"],
  ] as const) {
    const { weights, reasons } = await validate(
      [...announced].map((weight, i) => endpoint(17 + i, Number(weight))),
    );
    assert.equal(
      weights.map((weight) => (weight === undefined ? "-" : Math.sign(weight))).join(""),
      expected,
    );
    assert.equal(reasons.length, expected.replace(/\d/g, "").length);
  }
});

test("keeps the most recently active load balancer backend when a node advertises too many", async () => {
  // Each pair is [announced weight, previously accepted weight].
  const latestFirst = [
    [1, 3],
    [0, 3],
    [0, 0],
    [0, undefined],
  ] as const;
  for (const [rank, late] of latestFirst.entries())
    for (const early of latestFirst.slice(rank + 1)) {
      const previous = [endpoint(10, early[1]), endpoint(11, late[1])];
      const { kept } = await validate([endpoint(10, early[0]), endpoint(11, late[0])], {
        previous,
        counts: { serving: 0, stopping: 1 },
      });
      assert.deepEqual(kept, [endpoint(10), endpoint(11, 0)]);
    }
});
