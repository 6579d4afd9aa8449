import assert from "node:assert/strict";
import { test } from "node:test";
import {
  RemoteEndpoints,
  type RemoteEndpointsInit,
} from "../../../src/cluster/endpoints/remote-endpoints.ts";
import { Messenger } from "../../../src/cluster/gossip/messenger.ts";
import { Replica } from "../../../src/cluster/gossip/replica.ts";
import { updateSince } from "../../../src/cluster/gossip/signed-state.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const watchDisplaced = () => () => {};

const [network, node] = [newId(systemRandom), newId(systemRandom)];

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
    controller: { watchDisplaced },
    records: {
      get: () => ({ id: network }),
      nodes: [{ id: node }],
      shutdownNotices: new Map([[node, { Endpoints: [entry] }]]),
    },
    gossip: () => undefined,
    jobs: testJobs(new DaemonLife(new ClusterTime()).clock),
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
  const fake: unknown = { clock, jobs, gossip, controller: { remotes: () => [], watchDisplaced } };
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
      watchDisplaced,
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
      records: { networks, get: () => ({}), node: () => undefined },
      gossip: () => ({ hasJoined: () => false }),
      jobs: testJobs(clock),
    };
    new RemoteEndpoints(fake as RemoteEndpointsInit).check(); // enough for endpoint removals
    await time.run(5000);
    assert.deepEqual(applied, expected);
  }
});

test("coalesces queued changes and applies them node by node", async () => {
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const applied: string[] = [];
  const controller = {
    watchDisplaced,
    // The nodes are not in the records, so all their endpoints are removed.
    remotes: () =>
      ["a", "b", "c"].flatMap((node) => Array.from({ length: 1024 }, (_, i) => ({ id: node + i, node }))),
    updateRemotes: async (updates: readonly { id: string }[]) =>
      void applied.push([...new Set(updates.map(({ id }) => id[0]))].join("")),
  };
  const fake: unknown = {
    clock,
    controller,
    records: { networks: [{ id: network }], get: () => ({}), node: () => undefined },
    gossip: () => ({ hasJoined: () => false }),
    jobs: testJobs(clock),
  };
  const remotes = new RemoteEndpoints(fake as RemoteEndpointsInit); // enough for endpoint removals
  remotes.check();
  remotes.check();
  await time.run(5000);
  assert.deepEqual(applied.splice(0), ["a", "b", "c"]);
  remotes.check(network); // as on container start
  assert.deepEqual(applied, ["abc"]);
});

test("keeps a node's backends while its daemon restarts without a shutdown notice", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Constraints: ["node.hostname==host3"] });
  await fixture.run(2, "client");
  const watch = async (seconds: number) => {
    for (let step = 0; step < seconds * 100; step++) {
      await fixture.pass(0.01);
      assert.equal(fixture.remotes(2).filter(({ backend, silent }) => backend && !silent).length, 1);
    }
  };
  await fixture.host(1).kill(); // gossip must resume without a manager
  await fixture.host(3).kill();
  await watch(20);
  await fixture.cluster.during(fixture.host(3).start());
  await watch(3);
  assert.deepEqual(fixture.backends(2), ["192.0.2.3 1"]);
});

for (const owner of ["running", "stopped"])
  test(`after a restart, a replayed state does not remove the endpoints of a ${owner} daemon`, async (t) => {
    const { mock } = t.mock.method(Messenger.prototype, "notify");
    const fixture = await ServiceFixture.create(3);
    // host1 has relayed host2's first presence, which lists no networks.
    const isPresence = ({ arguments: [, request] }: (typeof mock.calls)[number]) =>
      request?.type === "push" && request.update.head.node === fixture.idOf(2);
    const {
      this: attacker,
      arguments: [, replay],
    } = mock.calls.find(isPresence) ?? assert.fail();
    mock.restore();
    assert.ok(attacker instanceof Messenger && replay !== undefined);
    await fixture.run(2, "far");
    await fixture.run(3, "near");
    await fixture.pass(1);
    if (owner === "stopped") await fixture.host(2).stop();
    await fixture.host(3).stop();
    void fixture.host(3).start();
    for (let ms = 0; ms < 500; ms += 2) {
      attacker.notify(fixture.host(3).address, replay);
      await fixture.cluster.time.run(2);
      if (fixture.host(3).isUp) assert.ok(fixture.resolves(3, "far"), `after ${ms} ms`);
    }
    assert.ok(fixture.resolves(3, "far"));
  });

test("after a restart, a replayed state does not take a backend out of load balancing", async (t) => {
  const started = t.mock.method(Messenger.prototype, "start").mock;
  const stored = t.mock.method(Replica.prototype, "put").mock;
  const fixture = await ServiceFixture.create(3);
  await fixture.serve("web", { Constraints: ["node.hostname==host2"] });
  await fixture.run(3, "client");
  await fixture.pass(1);
  const states = stored.calls
    .flatMap(({ arguments: [state] }) => state ?? [])
    .filter(({ head }) => head.node === fixture.idOf(2));
  const presence = states.findLast(({ head }) => head.scope === "cluster");
  // This list has the task's endpoint, but is from before the task was ready.
  const starting = states.find(({ head, entries }) => head.scope !== "cluster" && entries.size > 0);
  const attacker = started.calls[0]?.this;
  assert.ok(attacker instanceof Messenger && presence !== undefined && starting !== undefined);
  await fixture.host(3).stop();
  void fixture.host(3).start();
  for (let ms = 0; ms < 300; ms += 2) {
    for (const state of [presence, starting])
      attacker.notify(fixture.host(3).address, { type: "push", update: updateSince(state, undefined) });
    await fixture.cluster.time.run(2);
    if (fixture.host(3).isUp) assert.deepEqual(fixture.backends(3), ["192.0.2.2 1"], `after ${ms} ms`);
  }
  assert.ok(fixture.host(3).isUp);
});

for (const [failure, isResolved] of [
  ["powerOff", false],
  ["kill", true],
] as const)
  test(`a node that joins a network resolves a failed node's containers only if its host is up (${failure})`, async () => {
    const fixture = await ServiceFixture.create(3);
    await fixture.run(1, "alive");
    await fixture.run(2, "far");
    await fixture.pass(1);
    await fixture.host(2)[failure]();
    await fixture.pass(15);
    await fixture.run(3, "new");
    await fixture.pass(0.5);
    assert.deepEqual([fixture.resolves(3, "alive"), fixture.resolves(3, "far")], [true, isResolved]);
  });
