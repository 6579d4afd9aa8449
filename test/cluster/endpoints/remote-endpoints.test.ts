import assert from "node:assert/strict";
import { test } from "node:test";
import {
  RemoteEndpoints,
  type RemoteEndpointsInit,
} from "../../../src/cluster/endpoints/remote-endpoints.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";

const [network, node] = [newId(systemRandom), newId(systemRandom)];

test("spends at most 20% of the time applying endpoint changes from gossip", async () => {
  for (const [costMs, expected] of [
    [0, [0, 100, 200, 300, 400]],
    [60, [0, 300, 600]],
    [5000, [0, 7000]],
  ] as const) {
    const time = new ClusterTime();
    const starts: number[] = [];
    const compare = () => {
      starts.push(time.monotonic());
      time.leap(costMs);
    };
    const fake: unknown = {
      clock: new DaemonLife(time).clock,
      records: { networks: [{ id: network }] },
      gossip: compare,
      jobs: testJobs(),
    };
    const remotes = new RemoteEndpoints(fake as RemoteEndpointsInit); // a sync returns early without gossip
    for (let i = 0; i < 5; i++) {
      remotes.handleChange(network, node);
      await time.run(0);
      time.after(100, () => {});
      await time.run(100);
    }
    await time.run(3000);
    assert.deepEqual(starts, expected);
  }
});

test("parses the endpoint list left by a stopped node only once", () => {
  let reads = 0;
  const entry = {
    Network: network,
    Key: node,
    get Value() {
      reads++;
      return "no endpoint";
    },
  };
  const fake: unknown = {
    records: {
      networks: [{ id: network }],
      nodes: [{ id: node }],
      shutdownNotices: new Map([[node, { Endpoints: [entry] }]]),
    },
    gossip: () => undefined,
    jobs: testJobs(),
    features: [],
  };
  const remotes = new RemoteEndpoints(fake as RemoteEndpointsInit); // enough for all() to reject the entry
  assert.deepEqual([remotes.all(network), remotes.all(network), reads], [[], [], 1]);
});

test("reports a failed endpoint sync without crashing the daemon", async () => {
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const jobs = testJobs(clock);
  const gossip = () => assert.fail("a defect");
  const fake: unknown = { clock, jobs, gossip, records: { networks: [{ id: network }] } };
  new RemoteEndpoints(fake as RemoteEndpointsInit).handleChange(network, node); // the sync throws in gossip()
  await time.run(0);
  assert.match(String(jobs.failing()[0]?.error), /a defect/);
});

test("applies endpoint updates sequentially, in batches of at most 50 ms or 1024 changes", async () => {
  for (const [costMs, changes, expected] of [
    [0, 1, [5]],
    [30, 1, [2, 2, 1]],
    [0, 512, [1024, 1024, 512]],
  ] as const) {
    const time = new ClusterTime();
    const { clock } = new DaemonLife(time);
    const applied: number[] = [];
    let isApplying = false;
    const controller = {
      // The node is not in the records, so all its endpoints are removed.
      remotes: () => {
        time.leap(costMs);
        return Array.from({ length: changes }, (_, id) => ({ id, node }));
      },
      updateRemotes: async (updates: readonly unknown[]) => {
        applied.push(isApplying ? -1 : updates.length);
        isApplying = true;
        await clock.sleep(1000);
        isApplying = false;
      },
    };
    const networks = Array.from({ length: 5 }, () => ({ id: newId(systemRandom) }));
    const fake: unknown = {
      clock,
      controller,
      records: { networks, shutdownNotices: new Map(), node: () => undefined },
      gossip: () => ({ endpoints: () => [] }),
      jobs: testJobs(),
    };
    new RemoteEndpoints(fake as RemoteEndpointsInit).check(); // enough for endpoint removals
    await time.run(5000);
    assert.deepEqual(applied, expected);
  }
});

test("applies endpoint updates from each node in round-robin order", async () => {
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const applied: string[] = [];
  const controller = {
    // The nodes are not in the records, so all their endpoints are removed.
    remotes: () =>
      ["a", "b", "c"].flatMap((node) => Array.from({ length: 1024 }, (_, i) => ({ id: node + i, node }))),
    updateRemotes: async (updates: readonly { id: string }[]) =>
      void applied.push([...new Set(updates.map(({ id }) => id[0]))].join("")),
  };
  const fake: unknown = {
    clock,
    controller,
    records: { networks: [{ id: network }], shutdownNotices: new Map(), node: () => undefined },
    gossip: () => ({ endpoints: () => [] }),
    jobs: testJobs(),
  };
  const remotes = new RemoteEndpoints(fake as RemoteEndpointsInit); // enough for endpoint removals
  remotes.check();
  remotes.check();
  await time.run(5000);
  assert.deepEqual(applied.splice(0), ["a", "b", "c", "a"]);
  remotes.check(network); // as on container start
  assert.deepEqual(applied, ["abc"]);
});
