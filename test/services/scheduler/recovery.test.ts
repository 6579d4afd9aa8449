import assert from "node:assert/strict";
import { test } from "node:test";
import { recoveryMs } from "../../../src/services/scheduler/recovery.ts";
import { worldOf } from "../manager/service-world.ts";
import { nodeAt, placementOf } from "../manager/stateful-world.ts";

/** Runs three replicas on three nodes, then elects a new leader with only the first node up. */
async function afterOutage({ isClusterWide }: { isClusterWide: boolean }) {
  const world = await worldOf(3);
  await world.put({ Replicas: 3 });
  await world.run(2000);
  const tasks = world.running;
  const boot = async (number: number) => {
    const { id } = nodeAt(world, number);
    world.silent.delete(id);
    await world.fail(tasks.find(({ node }) => node === id) ?? assert.fail());
    await world.run(20_000);
  };
  for (const number of [2, 3]) world.silent.add(nodeAt(world, number).id);
  world.electLeader();
  await (isClusterWide ? boot(1) : world.run(1000));
  return {
    world,
    boot,
    nodes: () =>
      placementOf(world)
        .match(/(?<=@)\d/g)
        ?.sort()
        .join(""),
  };
}

test("after a cluster-wide power loss, replicas do not all move to the first node that boots", async () => {
  const { boot, nodes } = await afterOutage({ isClusterWide: true });
  assert.equal(nodes(), "1");
  await boot(2);
  await boot(3);
  assert.equal(nodes(), "123");
});

test("electing a new leader does not delay rescheduling tasks from dead nodes", async () => {
  assert.equal((await afterOutage({ isClusterWide: false })).nodes(), "111");
});

test("reschedules replicas from nodes that stay down too long after a cluster-wide outage", async () => {
  const { world, boot, nodes } = await afterOutage({ isClusterWide: true });
  const crowded = () => world.services.status()[0]?.crowding?.node;
  world.now += recoveryMs;
  await world.run(1000);
  assert.deepEqual([nodes(), crowded()], ["111", undefined]);
  await boot(2);
  await boot(3);
  assert.equal(crowded(), "host1");
  await world.services.restart("web");
  await world.run(30_000);
  assert.deepEqual([nodes(), crowded()], ["123", undefined]);
});
