import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceFixture } from "../simulation/service-fixture.ts";

/** Restarts host2's daemon, and returns how long it took to catch up, in virtual ms. */
async function restart(fixture: ServiceFixture, whileDown: () => Promise<unknown>): Promise<number> {
  const { cluster } = fixture;
  await fixture.run(2, "client");
  await fixture.pass(2);
  await fixture.host(2).stop();
  await whileDown();
  await cluster.during(fixture.host(2).start());
  const started = cluster.time.monotonic();
  await cluster.during(fixture.host(2).node.catchUp());
  return cluster.time.monotonic() - started;
}

test("a restarted node has caught up only once it has the services and containers that it missed", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.run(3, "old");
  const ms = await restart(fixture, async () => {
    await fixture.cluster.during(fixture.host(3).controller.sandbox("old").delete());
    await fixture.run(3, "new");
    await fixture.serve("web", { Constraints: ["node.hostname==host1"] });
  });
  const services = fixture.host(2).controller.services();
  assert.deepEqual([fixture.resolves(2, "new"), services.map(({ name }) => name)], [true, ["web"]]);
  assert.ok(ms < 4000, "didn't wait for the timeout");
});

test("a restarted node stops waiting for a manager that is down", async () => {
  const fixture = await ServiceFixture.create();
  const ms = await restart(fixture, () => fixture.host(1).stop());
  assert.equal(Math.round(ms / 1000), 4);
});
