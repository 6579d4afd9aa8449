import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { Services } from "../../src/services/manager/services.ts";
import { oneOffLeaseMs } from "../../src/services/model/jobs.ts";
import { runOneOff } from "../../src/services/run-one-off.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";

async function start(Constraints: string[] = []) {
  const fixture = await ServiceFixture.create(1);
  await fixture.serve("web", { Replicas: 0, Constraints });
  const client = new AbortController();
  const events = Readable.from(
    runOneOff(fixture.host(1).node, "web", { Args: [], Env: [] }, client.signal),
  ).toArray();
  const assertRemoved = async () => {
    await fixture.pass(5);
    assert.deepEqual([fixture.counts(), Services.of(fixture.manager).all().length], [[0], 1]);
  };
  return { fixture, client, events, assertRemoved };
}

test("keeps a long one-off running, and returns its exit code", async () => {
  const { fixture, events, assertRemoved } = await start();
  await fixture.pass(oneOffLeaseMs / 1000 + 10);
  fixture.host(1).containers.exit(fixture.tasks()[0]?.[0] ?? assert.fail(), 7);
  assert.deepEqual((await fixture.cluster.during(events)).at(-1), { Kind: "exited", ExitCode: 7 });
  await assertRemoved();
});

test("stops a one-off when the client disconnects", async () => {
  const { fixture, client, events, assertRemoved } = await start();
  await fixture.pass(2);
  client.abort();
  await fixture.cluster.during(events);
  await assertRemoved();
});

test("fails if no node can run the one-off", async () => {
  const { fixture, events, assertRemoved } = await start(["node.role==worker"]);
  assert.match(
    (await fixture.cluster.during(events)).at(-1).Message,
    /cannot start task web\.run\.\w+: no active node/,
  );
  await assertRemoved();
});
