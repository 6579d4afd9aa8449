import assert from "node:assert/strict";
import { test } from "node:test";
import type { FlowReport } from "../../../../src/api/index.ts";
import { ClusterFlows } from "../../../../src/cli/ui/watch/cluster-flows.ts";
import { sampleFlow, toAsync } from "../../../api/fake-service.ts";
import { TestClock } from "../../../network/cnm/deterministic.ts";

test("keeps other nodes' flows intact when one node sends too many or stops responding", async () => {
  const flows = new ClusterFlows(new TestClock());
  await flows.follow(
    toAsync([
      ...Array.from({ length: 1001 }, (_, Port) => ({ ...sampleFlow, Node: "west", Port })),
      sampleFlow,
    ]),
  );
  assert.deepEqual(
    [flows.list().length, flows.gaps()],
    [1001, ["flow data from west is incomplete: too many flows to display"]],
  );
  async function* interrupted(): AsyncGenerator<FlowReport> {
    yield { Type: "complete", Node: sampleFlow.Node };
    throw new Error("too late");
  }
  await assert.rejects(flows.resync(interrupted()));
  assert.equal(flows.list().length, 1000);
  await flows.resync(toAsync([]));
  assert.deepEqual([flows.list(), flows.gaps()], [[], []]);
});

test("flow rates do not count bytes that were transferred before monitoring started", async () => {
  const flows = new ClusterFlows({ monotonic: () => 60_000 });
  await flows.follow(
    toAsync<FlowReport>([{ Type: "complete", Node: "east" }, sampleFlow, { ...sampleFlow, Node: "west" }]),
  );
  assert.deepEqual(
    flows.list().map(({ bytesPerSecond }) => bytesPerSecond),
    [2048, 0],
  );
});

test("resets a node's flow rates when its daemon restarts", async () => {
  const [flows, { Node }] = [new ClusterFlows(new TestClock()), sampleFlow];
  await flows.follow(
    toAsync<FlowReport>([
      { Type: "complete", Node },
      sampleFlow,
      { Type: "missing", Node, Reason: "its daemon has restarted" },
    ]),
  );
  assert.equal(flows.list()[0]?.bytesPerSecond, 0);
});

test("a flow that a new policy blocks is no longer allowed, whichever node reports the denial", async () => {
  const flows = new ClusterFlows(new TestClock());
  const verdictsAfter = async (Node: string, Verdict: string) => {
    await flows.follow(toAsync([{ ...sampleFlow, Node, Verdict }]));
    return flows.list().map(({ flow }) => flow.Verdict);
  };
  assert.deepEqual(await verdictsAfter("east", "allowed"), ["allowed"]);
  assert.deepEqual(await verdictsAfter("west", "denied"), ["denied"]);
  assert.deepEqual(await verdictsAfter("east", "allowed"), ["allowed"]);
  assert.deepEqual(await verdictsAfter("west", "refused"), ["allowed", "refused"]);
});
