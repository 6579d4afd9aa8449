// An address must never have two owners, even if a store is rolled back to an older snapshot. When a conflict
// is unavoidable, weft reports both owners.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replaceEntries } from "../../core/store/replace-entries.ts";
import type { MemoryHost } from "../simulation/memory-cluster.ts";
import { front, ServiceFixture } from "../simulation/service-fixture.ts";

/** Returns a cluster with the dual-stack network `app` and a function to run containers on it. */
async function withApp() {
  const fixture = await ServiceFixture.create();
  const subnets = [{ subnet: "10.9.0.0/24" }, { subnet: "fd09::/64" }];
  await fixture.cluster.during(
    fixture.host(1).node.networks.create({ ...front, name: "app", ipv6: true, subnets }),
  );
  await fixture.pass(1);
  let count = 0;
  const run = async (number: number, chosen = {}): Promise<readonly string[]> => {
    const { controller } = fixture.host(number);
    const endpoints = [{ network: controller.network("app"), ...chosen }];
    const sandbox = await fixture.cluster.during(controller.createSandbox(`box${count++}`, { endpoints }));
    return sandbox
      .endpoints()
      .flatMap((endpoint) => endpoint.record().addresses.map(({ address }) => address));
  };
  return { fixture, run };
}

/** Snapshots a host's store. The returned function restarts the daemon from that snapshot. */
function snapshotOf({ cluster }: ServiceFixture, host: MemoryHost): () => Promise<void> {
  const entries = [...host.store.range("")];
  return async () => {
    await host.kill();
    await cluster.during(replaceEntries(host.store, entries));
    await cluster.during(host.start());
  };
}

for (const pause of [0, 15])
  test(`a manager allocates no duplicate addresses ${pause} s after its store is rolled back`, async () => {
    const { fixture, run } = await withApp();
    const taken = [...(await run(2))];
    const rollBack = snapshotOf(fixture, fixture.host(1));
    for (let i = 0; i < 3; i++) taken.push(...(await run(3)));
    await rollBack();
    await fixture.pass(pause);
    for (let i = 0; i < 12; i++) taken.push(...(await run(1)));
    assert.equal(new Set(taken).size, 2 * 16);
    await assert.rejects(run(1, { ipv6Address: taken[3]?.replace("/64", "") }), { code: "ADDRESS_IN_USE" });
    await fixture.pass(10);
    const { controller } = fixture.host(2);
    const names = controller.remotes(controller.network("app").id).flatMap((remote) => remote.names);
    assert.ok(names.includes("box1"), "the container created after the snapshot lost its DNS name");
    assert.deepEqual(
      [fixture.statusOf(1), fixture.statusOf(2), fixture.statusOf(3)],
      ["ready", "ready", "ready"],
    );
  });

test("avoids reusing an unreachable node's addresses after the manager's store is rolled back", async () => {
  const { fixture, run } = await withApp();
  const rollBack = snapshotOf(fixture, fixture.host(1));
  const taken = [...(await run(3)), ...(await run(3))];
  fixture.cluster.block(fixture.host(3));
  await rollBack();
  for (let i = 0; i < 12; i++) taken.push(...(await run(1)));
  assert.equal(new Set(taken).size, 2 * 14);
});

for (const [field, address] of [
  ["ipv4Address", "10.9.0.77"],
  ["ipv6Address", "fd09::77"],
] as const)
  test(`node status names both nodes that are using duplicate address ${address}`, async () => {
    const { fixture, run } = await withApp();
    const rollBack = snapshotOf(fixture, fixture.host(1));
    await run(3, { [field]: address });
    fixture.cluster.block(fixture.host(3));
    await rollBack();
    await run(2, { [field]: address });
    fixture.cluster.heal();
    await fixture.pass(30);
    const message = `address ${address} in network app is in use both on node host3 and on node host2`;
    assert.ok(fixture.statusOf(3).startsWith(`ready: ${message}`), fixture.statusOf(3));
    const health = await fixture.cluster.during(fixture.host(1).node.health());
    assert.deepEqual(
      health?.unready.map(({ hostname }) => hostname),
      ["host3"],
    );
    await fixture.cluster.during(fixture.host(2).controller.sandbox("box1").delete());
    await fixture.pass(30);
    assert.equal(fixture.statusOf(3), "ready");
    assert.deepEqual(fixture.host(3).failingJobs(), []);
  });

for (const pause of [0, 1])
  test(`a worker allocates no duplicate addresses ${pause} s after its store is rolled back`, async () => {
    const { fixture, run } = await withApp();
    const [first = ""] = await run(2);
    await fixture.pass(1);
    const rollBack = snapshotOf(fixture, fixture.host(2));
    const spare = first.replace(/\d+\/24$/, (end) => String(Number.parseInt(end, 10) + 2));
    const taken = [...(await run(3, { ipv4Address: spare }))];
    await rollBack();
    if (pause > 0) await fixture.pass(pause);
    for (let i = 0; i < 8; i++) taken.push(...(await run(2)));
    assert.equal(new Set(taken).size, 2 * 9);
  });

test("doesn't reuse a running network's subnets after the manager's store is rolled back", async () => {
  const fixture = await ServiceFixture.create();
  const create = async (name: string) => {
    const { node, controller } = fixture.host(1);
    await fixture.cluster.during(node.networks.create({ ...front, name, ipv6: true, subnets: [] }));
    return controller
      .network(name)
      .info()
      .pools.map(({ pool }) => pool);
  };
  const rollBack = snapshotOf(fixture, fixture.host(1));
  const subnets = await create("newer");
  await fixture.pass(1);
  const { controller } = fixture.host(2);
  const endpoints = [{ network: controller.network("newer") }];
  await fixture.cluster.during(controller.createSandbox("box", { endpoints }));
  await rollBack();
  subnets.push(...(await create("next")));
  assert.equal(new Set(subnets).size, 4);
  await fixture.pass(5);
  assert.equal(controller.network("next").name, "next");
  assert.match(
    JSON.stringify(fixture.host(2).failingJobs()),
    /network newer no longer exists in the cluster/,
  );
});
