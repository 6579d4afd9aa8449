import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type DeleteFlowsEffect,
  hostNetns,
  identityOf,
  type NftElementObject,
} from "../../../src/linux/kernel/index.ts";
import type { Changes, Wanted } from "../../../src/linux/reconciler/index.ts";
import { bridge, element, sysctl, table } from "./objects.ts";
import { failWhen, newWorld, operations, type World } from "./reconciler-fixture.ts";

const deleteFlows = (originalPort: number): DeleteFlowsEffect => ({
  effect: "delete-flows",
  netns: hostNetns,
  family: 4,
  originalPort,
});
const portOf = (port: number): Wanted => ({
  object: element(`p${port}`),
  effectsWhenGone: [deleteFlows(port)],
});
const changeOf = (owner: string, ...wanted: readonly Wanted[]): Changes => new Map([[owner, wanted]]);
const owned = (...ports: readonly number[]) => changeOf("a", { object: table() }, ...ports.map(portOf));

/** Returns the ports whose flows were deleted from conntrack since the last call. */
const flushedPorts = ({ kernel }: World) =>
  kernel.effects.splice(0).map((effect) => (effect.effect === "delete-flows" ? effect.originalPort : 0));

for (const how of ["change", "tearDown"] as const) {
  test(`${how}() flushes conntrack entries once, and only for removed ports`, async () => {
    const world = newWorld();
    await world.reconciler.change(owned(1, 2, 3));
    assert.deepEqual(flushedPorts(world), []);
    await world.reconciler[how](owned(1));
    assert.deepEqual(flushedPorts(world), [2, 3]);
    await world.reconciler[how](owned(1));
    assert.deepEqual(flushedPorts(world), []);
  });

  test(`${how}() flushes every port's conntrack entries when the whole nftables table is deleted`, async () => {
    const world = newWorld();
    await world.reconciler.change(owned(1, 2));
    operations(world);
    const { removed } = await world.reconciler[how](changeOf("a"));
    await removed;
    assert.deepEqual(operations(world), [`delete ${identityOf(table())}`]);
    assert.deepEqual(flushedPorts(world), [1, 2]);
  });
}

test("flushes a shared port's conntrack entries only when its last user is removed", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  await world.reconciler.change(changeOf("b", portOf(1)));
  await world.reconciler.tearDown(changeOf("b"));
  assert.deepEqual(flushedPorts(world), []);
  await world.reconciler.change(changeOf("b", portOf(1)));
  const { removed } = await world.reconciler.tearDown(new Map([...changeOf("a"), ...changeOf("b")]));
  await removed;
  assert.deepEqual(flushedPorts(world), [1]);
});

test("replacing a port rule flushes the old rule's conntrack entries", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  const object: NftElementObject = { ...element("p1"), element: { key: ["p1"], data: ["elsewhere"] } };
  const replaced = [
    { object: table() },
    { object, effects: [deleteFlows(7)], effectsWhenGone: [deleteFlows(8)] },
  ];
  await world.reconciler.change(changeOf("a", ...replaced));
  assert.deepEqual(flushedPorts(world), [7, 1]);
});

test("rebuilding the nftables table does not flush conntrack entries for unchanged ports", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  await world.reconciler.change(changeOf("a", { object: table(hostNetns, "second") }, portOf(1)));
  assert.deepEqual(flushedPorts(world), []);
});

test("flushes a bridge's conntrack entries only after the bridge has been deleted", async () => {
  const world = newWorld();
  const link: Wanted = { object: bridge(), effectsWhenGone: [deleteFlows(1)] };
  await world.reconciler.change(changeOf("a", link));
  const { removed } = await world.reconciler.tearDown(changeOf("a"));
  assert.deepEqual(flushedPorts(world), []);
  await removed;
  assert.deepEqual(world.kernel.all(), []);
  assert.deepEqual(flushedPorts(world), [1]);
  await world.reconciler.change(changeOf("a", link));
  void world.reconciler.tearDown(changeOf("a"));
  await world.reconciler.close();
  assert.deepEqual(flushedPorts(world), [1], "effects run even if the reconciler closes during the deletion");
});

test("does not flush conntrack entries for a port whose removal failed", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1, 2));
  failWhen(world, ({ op, object }) => op === "delete" && identityOf(object) === identityOf(element("p1")));
  const { removed } = await world.reconciler.tearDown(owned());
  await assert.rejects(removed);
  assert.deepEqual(flushedPorts(world), [2]);
  world.kernel.onOperation = () => undefined;
  await world.reconciler.sync();
  await world.reconciler.change(owned(3));
  failWhen(world, ({ object }) => object.kind === "sysctl");
  const last: Wanted = { object: { ...sysctl("k", "1"), opensTraffic: true } };
  const changes = new Map([...owned(4), ...changeOf("b", last)]);
  await assert.rejects(world.reconciler.change(changes));
  assert.deepEqual(flushedPorts(world), [4], "the rollback removed only the newly created element");
});
