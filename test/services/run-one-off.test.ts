import assert from "node:assert/strict";
import { test } from "node:test";
import { Services } from "../../src/services/manager/services.ts";
import { runOneOff } from "../../src/services/run-one-off.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";

async function start(Constraints: string[] = []) {
  const fixture = await ServiceFixture.create(1);
  await fixture.serve("web", { Replicas: 0, Constraints });
  const { signal } = new AbortController();
  const images = { readImage: async () => undefined, loginOf: () => undefined };
  const ready = fixture.cluster.during(
    runOneOff(fixture.host(1).node, "web", { Args: [], Env: [] }, images, signal),
  );
  return { fixture, ready, serviceCount: () => Services.of(fixture.manager).all().length };
}

test("removes a one-off without running it if no client attaches", async () => {
  const { fixture, ready, serviceCount } = await start();
  await ready;
  await fixture.pass(50);
  assert.deepEqual([fixture.counts(), serviceCount()], [[0], 2]);
  await fixture.pass(15);
  assert.equal(serviceCount(), 1);
});

test("fails if no node can run the one-off", async () => {
  const { ready, serviceCount } = await start(["node.role==worker"]);
  await assert.rejects(ready, /cannot start task web\.run\.\w+: no active node/);
  assert.equal(serviceCount(), 1);
});
