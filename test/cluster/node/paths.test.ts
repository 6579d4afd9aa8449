import assert from "node:assert/strict";
import { test } from "node:test";
import { Paths } from "../../../src/cluster/node/paths.ts";
import type { NodeRecords } from "../../../src/cluster/records/node-records.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { FixedFacts } from "../../linux/facts/fixed-facts.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { nodeRecord } from "../manager/node-fixture.ts";

test("reads the link MTU at most once a second, unless asked to probe again", async (t) => {
  const [facts, clock, own] = [new FixedFacts(), new TestClock(), nodeRecord(newId(systemRandom))];
  const reads = t.mock.method(facts, "hostSubnets").mock;
  // Paths uses only these members.
  const records = { member: { node: own.id }, node: () => own, nodes: [own] } as unknown as NodeRecords;
  const paths = new Paths({ records, facts, clock, network: { pathMtu: async () => undefined } });
  const readsAfterCheck = async (again: boolean) => {
    await paths.check(() => true, { again, signal: t.signal });
    return reads.callCount();
  };
  assert.equal(await readsAfterCheck(false), 1);
  assert.equal(await readsAfterCheck(false), 1);
  assert.equal(await readsAfterCheck(true), 2);
  clock.pass(1000);
  assert.equal(await readsAfterCheck(false), 3);
});
