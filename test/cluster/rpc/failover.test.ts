// Tests when a node or a follower stops waiting for the leader and has a write handled elsewhere.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Creates three managers, led by host1, and a worker that sends its requests to host number `via`. */
async function workerUsing(t: TestContext, via: number) {
  const fixture = await ServiceFixture.create(4, 3);
  const { cluster } = fixture;
  const { managers } = fixture.host(4).node;
  const network = fixture.manager.networks()[0]?.id ?? assert.fail();
  await cluster.during(managers.moveTo({ host: fixture.host(via).address, port: 2377 }));
  await fixture.pass(5);

  /** Sends a write that takes a manager `ms` to apply. Returns who applied it, and the total time in ms. */
  const write = async (ms: number) => {
    const appliedBy: string[] = [];
    for (const { name, node } of cluster.hosts.slice(0, 3).filter(({ isUp }) => isUp))
      t.mock.method(node.manager, "subscribe", async () => {
        appliedBy.push(name);
        await node.manager.clock.sleep(ms);
      });
    const started = cluster.time.monotonic();
    await cluster.during(managers.call(managerRoutes.subscribe, undefined, network));
    return { appliedBy, totalMs: cluster.time.monotonic() - started };
  };
  return { leader: fixture.host(1), write };
}

for (const [path, via] of [
  ["a direct", 1],
  ["a forwarded", 2],
] as const) {
  test(`${path} write does not wait for a silent leader's lease to expire`, async (t) => {
    const { leader, write } = await workerUsing(t, via);
    await leader.powerOff();
    const { appliedBy, totalMs } = await write(2000);
    assert.equal(appliedBy.length, 1);
    assert.ok(totalMs < 3000, `took ${totalMs} ms of virtual time`);
  });

  test(`${path} write is not duplicated while the leader is slow or overloaded`, async (t) => {
    const { leader, write } = await workerUsing(t, via);
    assert.deepEqual((await write(8000)).appliedBy, ["host1"]);
    leader.throttle(1200); // delays every response, including those to status requests
    assert.deepEqual((await write(6000)).appliedBy, ["host1"]);
  });
}
