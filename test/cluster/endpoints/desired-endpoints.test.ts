import assert from "node:assert/strict";
import { test } from "node:test";
import {
  desiredEndpoints,
  type NodeView,
  withLearnedTimes,
} from "../../../src/cluster/endpoints/desired-endpoints.ts";
import type { RemoteRecord } from "../../../src/network/cnm/index.ts";
import { addressOf, idOf, network } from "../gossip/gossip-cluster.ts";

const box: RemoteRecord = {
  id: idOf(1),
  network,
  node: idOf(0),
  names: ["box"],
  addresses: [],
  vtep: addressOf(0),
};
const task = { ...box, id: idOf(2), backend: { service: idOf(3), weight: 1 } };
const away = (one: RemoteRecord): RemoteRecord => ({ ...one, away: true });
const silent = (one: RemoteRecord): RemoteRecord => ({ ...one, silent: true });
const both = [box, task];
const failed: NodeView = { gossiped: both, installed: both, notice: undefined, hasFailed: true, host: "up" };

const cases: readonly (readonly [string, Partial<NodeView>, readonly RemoteRecord[]])[] = [
  ["removes endpoints that the signed list omits", { hasFailed: false, gossiped: [box] }, [box]],
  ["keeps installed endpoints until a list arrives", { hasFailed: false, gossiped: undefined }, both],
  ["ignores host probes while the daemon responds", { hasFailed: false, host: "down" }, both],
  ["keeps the endpoints of a failed daemon whose host is up", {}, both.map(away)],
  [
    "drains backends instead of dropping them if only the host responds",
    { host: "unconfirmed" },
    [silent(box), away({ ...task, backend: { ...task.backend, weight: 0 } })],
  ],
  ["silences the endpoints of a host that is down", { host: "down" }, both.map(silent)],
  ["does not revive silent endpoints from a relayed list", { installed: [silent(box)] }, [away(silent(box))]],
  [
    "adds the endpoints in a shutdown notice",
    { gossiped: [task], notice: { reason: "restart", endpoints: [box] } },
    both.map(away),
  ],
  [
    "removes the endpoints of a host that has shut down",
    { host: "unconfirmed", notice: { reason: "shutdown", endpoints: [] } },
    [],
  ],
];

for (const [title, view, expected] of cases)
  test(title, () =>
    assert.deepEqual(
      desiredEndpoints({ ...failed, ...view }, (claimed) => claimed),
      expected,
    ),
  );

test("an endpoint's join is no later than when this host first saw it, even if its node's clock is ahead", () => {
  const [past, future] = [
    { ...box, since: 900 },
    { ...task, since: 5000 },
  ];
  const first = withLearnedTimes([past, future], [], 1000);
  assert.deepEqual(first, [past, { ...future, learned: 1000 }]);
  assert.deepEqual(withLearnedTimes([past, future], first, 9000), first);
  const rejoined = { ...task, since: 8000 };
  assert.deepEqual(withLearnedTimes([rejoined], first, 9000), [rejoined]);
  assert.deepEqual(withLearnedTimes(both, [], 1000), both);
});
