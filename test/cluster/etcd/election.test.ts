import assert from "node:assert/strict";
import { test } from "node:test";
import { campaign, type Leadership } from "../../../src/cluster/etcd/election.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { SlowEtcd } from "../../core/store/slow-etcd.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { EtcdHistory } from "../simulation/etcd-history.ts";

/** Starts a leader and a follower, and records each one's changes in leadership. */
async function twoManagers() {
  const time = new ClusterTime();
  const history = new EtcdHistory(time);
  const start = async () => {
    const etcd = new SlowEtcd(time, history);
    const states: Leadership[] = [];
    void campaign(etcd, etcd.clock, testJobs(etcd.clock), (state) => {
      if (state !== states.at(-1)) states.push(state);
    });
    await time.run(1000);
    return { etcd, states };
  };
  return { time, leader: await start(), follower: await start() };
}

test("a slow leader keeps its leadership, and failover is fast again once it has recovered", async () => {
  const { time, leader, follower } = await twoManagers();
  for (const latencyMs of [1200, 6000, 1]) {
    leader.etcd.latencyMs = latencyMs;
    await time.run(60_000);
    assert.deepEqual([leader.states, follower.states], [["leader"], ["follower"]], `${latencyMs} ms`);
  }
  leader.etcd.latencyMs = Number.POSITIVE_INFINITY;
  await time.run(4400);
  assert.deepEqual([leader.states.at(-1), follower.states.at(-1)], ["no quorum", "follower"]);
  await time.run(1200);
  assert.equal(follower.states.at(-1), "leader");
});
