import assert from "node:assert/strict";
import { test } from "node:test";
import { front, ServiceScene } from "./service-scene.ts";

function remove(scene: ServiceScene, force = false): Promise<void> {
  const { node, controller } = scene.host(1);
  return scene.cluster.during(node.networks.remove(controller.network("front").id, { force }));
}

async function create(scene: ServiceScene, name: string, subnet?: string) {
  const subnets = subnet === undefined ? [] : [{ subnet }];
  await scene.cluster.during(scene.host(1).node.networks.create({ ...front, name, subnets }));
  const { subnets: given } = scene.manager.networks().find((one) => one.name === name) ?? assert.fail();
  return given[0]?.subnet;
}

test("active endpoints block network removal even with force, but spare addresses do not", async () => {
  const scene = await ServiceScene.create();
  await scene.run(2, "box");
  for (const force of [false, true])
    await assert.rejects(remove(scene, force), /has active endpoints on host2: remove/);
  await scene.cluster.during(scene.host(2).controller.sandbox("box").delete());
  await remove(scene);
  assert.equal(await create(scene, "front"), "10.0.0.0/24");
});

test("when a container start races with network removal, exactly one succeeds", async () => {
  const scene = await ServiceScene.create();
  const outcomes = new Set<string>();
  for (const ms of [-5, 0, 1, 2, 3, 5, 18, 19, 20, 21, 30]) {
    await scene.run(2, "first"); // prefetch addresses so the next start needs no RPC
    const { controller } = scene.host(2);
    await scene.cluster.during(controller.sandbox("first").delete());
    const network = controller.network("front");
    const after = (wait: number) =>
      new Promise<void>((resolve) => scene.cluster.time.after(Math.max(0, wait), resolve));
    const [run, removal] = await scene.cluster.during(
      Promise.allSettled([
        after(ms).then(() => controller.createSandbox("box", { endpoints: [{ network }] })),
        after(-ms).then(() => scene.host(1).node.networks.remove(network.id)),
      ]),
    );
    assert.notEqual(run.status, removal.status, `${ms} ms`);
    outcomes.add(run.status);
    if (run.status === "fulfilled") await scene.cluster.during(run.value.delete());
    else await create(scene, "front");
    await scene.pass(6);
  }
  assert.equal(outcomes.size, 2);
});

for (const end of ["returns", "is removed"])
  test(`force-removing a network used by an unreachable node reserves its subnet until the node ${end}`, async () => {
    const scene = await ServiceScene.create();
    await scene.run(2, "box");
    await scene.host(2).kill();
    await scene.pass(12);
    await assert.rejects(remove(scene), /may be in use on host2, which no manager hears: .* --force/);
    await remove(scene, true);
    assert.equal(await create(scene, "front"), "10.0.1.0/24");
    await assert.rejects(create(scene, "chosen", "10.0.0.0/25"), /a lost node may still use/);
    if (end === "returns") {
      await scene.cluster.during(scene.host(2).start());
      await scene.pass(6);
      await scene.run(2, "young");
      const addresses = scene
        .host(2)
        .controller.network("front")
        .endpoints()
        .map((one) => one.record().addresses[0]?.address);
      assert.match(String(addresses), /^10\.0\.1\.\d+\/24$/);
    } else await scene.cluster.during(scene.manager.removeNode(scene.idOf(2)));
    assert.equal(await create(scene, "next"), "10.0.0.0/24");
  });

test("a subnet used by two unreachable nodes stays reserved until both are removed", async () => {
  const scene = await ServiceScene.create();
  for (const number of [2, 3]) await scene.run(number, `box${number}`);
  for (const number of [2, 3]) await scene.host(number).kill();
  await scene.pass(12);
  await remove(scene, true);
  await scene.cluster.during(scene.manager.removeNode(scene.idOf(2)));
  assert.equal(await create(scene, "first"), "10.0.1.0/24");
  await scene.cluster.during(scene.manager.removeNode(scene.idOf(3)));
  assert.equal(await create(scene, "second"), "10.0.0.0/24");
});

test("exposing a network does not block its removal, and host addresses survive a failed removal", async () => {
  const scene = await ServiceScene.create();
  const networkOn = (number: number) => scene.host(number).controller.network("front");
  for (const number of [1, 2]) await scene.cluster.during(networkOn(number).expose());
  const own = networkOn(2).info().meshAddresses;
  await scene.run(2, "box");
  await assert.rejects(remove(scene), /has active endpoints on host2: remove/);
  await scene.cluster.during(scene.host(2).controller.sandbox("box").delete());
  await scene.run(3, "far");
  await assert.rejects(remove(scene), /has active endpoints on host3: remove/);
  await scene.pass(6);
  assert.deepEqual(networkOn(2).info().meshAddresses, own);
  assert.ok(scene.finds(2, "far"));

  await scene.cluster.during(scene.host(3).controller.sandbox("far").delete());
  await remove(scene);
  assert.equal(await create(scene, "front"), "10.0.0.0/24");
  await scene.pass(1);
  assert.equal(networkOn(2).info().exposed, undefined);
  assert.equal(scene.host(2).node.overlay.isOnAnyNetwork, false);
});
