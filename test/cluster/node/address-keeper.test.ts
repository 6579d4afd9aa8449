// An address must never have two owners, even if a store is rolled back to an older snapshot. When a conflict
// is unavoidable, weft reports both owners.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replaceEntries } from "../../store/replace-entries.ts";
import type { MemoryHost } from "./memory-cluster.ts";
import { front, ServiceScene } from "./service-scene.ts";

/** Returns a cluster with the dual-stack network `app` and a function to run containers on it. */
async function withApp() {
  const scene = await ServiceScene.create();
  const subnets = [{ subnet: "10.9.0.0/24" }, { subnet: "fd09::/64" }];
  await scene.cluster.during(
    scene.host(1).node.networks.create({ ...front, name: "app", ipv6: true, subnets }),
  );
  await scene.pass(1);
  let count = 0;
  const run = async (number: number, chosen = {}): Promise<readonly string[]> => {
    const { controller } = scene.host(number);
    const endpoints = [{ network: controller.network("app"), ...chosen }];
    const sandbox = await scene.cluster.during(controller.createSandbox(`box${count++}`, { endpoints }));
    return sandbox
      .endpoints()
      .flatMap((endpoint) => endpoint.record().addresses.map(({ address }) => address));
  };
  return { scene, run };
}

/** Snapshots a host's store. The returned function restarts the daemon from that snapshot. */
function snapshotOf({ cluster }: ServiceScene, host: MemoryHost): () => Promise<void> {
  const entries = [...host.store.range("")];
  return async () => {
    await host.kill();
    await cluster.during(replaceEntries(host.store, entries));
    await cluster.during(host.start());
  };
}

for (const pause of [0, 15])
  test(`a manager allocates no duplicate addresses ${pause} s after its store is rolled back`, async () => {
    const { scene, run } = await withApp();
    const taken = [...(await run(2))];
    const goBack = snapshotOf(scene, scene.host(1));
    for (let i = 0; i < 3; i++) taken.push(...(await run(3)));
    await goBack();
    await scene.pass(pause);
    for (let i = 0; i < 12; i++) taken.push(...(await run(1)));
    assert.equal(new Set(taken).size, 2 * 16);
    await assert.rejects(run(1, { ipv6Address: taken[3]?.replace("/64", "") }), { code: "ADDRESS_IN_USE" });
    await scene.pass(10);
    const { controller } = scene.host(2);
    const names = controller.remotes(controller.network("app").id).flatMap((remote) => remote.names);
    assert.ok(names.includes("box1"), "the container created after the snapshot lost its DNS name");
    assert.deepEqual([scene.statusOf(1), scene.statusOf(2), scene.statusOf(3)], ["ready", "ready", "ready"]);
  });

test("a rolled-back manager avoids addresses that an unreachable node probably holds", async () => {
  const { scene, run } = await withApp();
  const goBack = snapshotOf(scene, scene.host(1));
  const taken = [...(await run(3)), ...(await run(3))];
  scene.cluster.block(scene.host(3));
  await goBack();
  for (let i = 0; i < 12; i++) taken.push(...(await run(1)));
  assert.equal(new Set(taken).size, 2 * 14);
});

for (const [field, address] of [
  ["ipv4Address", "10.9.0.77"],
  ["ipv6Address", "fd09::77"],
] as const)
  test(`node status reports both owners of duplicate address ${address} until one is removed`, async () => {
    const { scene, run } = await withApp();
    const goBack = snapshotOf(scene, scene.host(1));
    await run(3, { [field]: address });
    scene.cluster.block(scene.host(3));
    await goBack();
    await run(2, { [field]: address });
    scene.cluster.heal();
    await scene.pass(30);
    const words = `address ${address} of network app is in use on node host3 and on node host2`;
    assert.ok(scene.statusOf(3).startsWith(`ready: ${words}`), scene.statusOf(3));
    const health = await scene.cluster.during(scene.host(1).node.health());
    assert.deepEqual(
      health?.unready.map(({ hostname }) => hostname),
      ["host3"],
    );
    await scene.cluster.during(scene.host(2).controller.sandbox("box1").delete());
    await scene.pass(30);
    assert.equal(scene.statusOf(3), "ready");
    assert.deepEqual(scene.host(3).failingJobs(), []);
  });

for (const pause of [0, 1])
  test(`a worker does not use reassigned spare addresses ${pause} s after its store is rolled back`, async () => {
    const { scene, run } = await withApp();
    const [first = ""] = await run(2);
    await scene.pass(1);
    const goBack = snapshotOf(scene, scene.host(2));
    const spare = first.replace(/\d+\/24$/, (end) => String(Number.parseInt(end, 10) + 2));
    const taken = [...(await run(3, { ipv4Address: spare }))];
    await goBack();
    if (pause > 0) await scene.pass(pause);
    for (let i = 0; i < 8; i++) taken.push(...(await run(2)));
    assert.equal(new Set(taken).size, 2 * 9);
  });

test("a new network avoids the subnets of an in-use network that was lost in a store rollback", async () => {
  const scene = await ServiceScene.create();
  const create = async (name: string) => {
    const { node, controller } = scene.host(1);
    await scene.cluster.during(node.networks.create({ ...front, name, ipv6: true, subnets: [] }));
    return controller
      .network(name)
      .info()
      .pools.map(({ pool }) => pool);
  };
  const goBack = snapshotOf(scene, scene.host(1));
  const subnets = await create("newer");
  await scene.pass(1);
  const { controller } = scene.host(2);
  const endpoints = [{ network: controller.network("newer") }];
  await scene.cluster.during(controller.createSandbox("box", { endpoints }));
  await goBack();
  subnets.push(...(await create("next")));
  assert.equal(new Set(subnets).size, 4);
  await scene.pass(5);
  assert.equal(controller.network("next").name, "next");
  assert.match(JSON.stringify(scene.host(2).failingJobs()), /no longer has network newer/);
});
