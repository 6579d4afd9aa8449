import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type DeleteFlowsEffect,
  hostNetns,
  identityOf,
  type NftElementObject,
} from "../../src/kernel/index.ts";
import type { Changes, Wanted } from "../../src/reconciler/index.ts";
import { bridge, element, sysctl, table } from "./objects.ts";
import { newWorld, operations, refusing, type World } from "./reconciler-fixture.ts";

const forget = (originalPort: number): DeleteFlowsEffect => ({
  effect: "delete-flows",
  netns: hostNetns,
  family: 4,
  originalPort,
});
const portOf = (port: number): Wanted => ({ object: element(`p${port}`), effectsWhenGone: [forget(port)] });
const give = (owner: string, ...wanted: readonly Wanted[]): Changes => new Map([[owner, wanted]]);
const owned = (...ports: readonly number[]) => give("a", { object: table() }, ...ports.map(portOf));

/** Returns the ports whose flows were deleted from conntrack since the last call. */
const forgotten = ({ kernel }: World) =>
  kernel.effects.splice(0).map((effect) => (effect.effect === "delete-flows" ? effect.originalPort : 0));

for (const how of ["change", "takeDown"] as const) {
  test(`${how}: runs removal effects once, and only for removed objects`, async () => {
    const world = newWorld();
    await world.reconciler.change(owned(1, 2, 3));
    assert.deepEqual(forgotten(world), []);
    await world.reconciler[how](owned(1));
    assert.deepEqual(forgotten(world), [2, 3]);
    await world.reconciler[how](owned(1));
    assert.deepEqual(forgotten(world), []);
  });

  test(`${how}: runs removal effects for elements deleted with their table`, async () => {
    const world = newWorld();
    await world.reconciler.change(owned(1, 2));
    operations(world);
    const { removed } = await world.reconciler[how](give("a"));
    await removed;
    assert.deepEqual(operations(world), [`delete ${identityOf(table())}`]);
    assert.deepEqual(forgotten(world), [1, 2]);
  });
}

test("skips removal effects while an object still has another owner", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  await world.reconciler.change(give("b", portOf(1)));
  await world.reconciler.takeDown(give("b"));
  assert.deepEqual(forgotten(world), []);
  await world.reconciler.change(give("b", portOf(1)));
  const { removed } = await world.reconciler.takeDown(new Map([...give("a"), ...give("b")]));
  await removed;
  assert.deepEqual(forgotten(world), [1]);
});

test("replacing an object's value runs the old value's removal effects", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  const object: NftElementObject = { ...element("p1"), element: { key: ["p1"], comment: "elsewhere" } };
  const replaced = [{ object: table() }, { object, effects: [forget(7)], effectsWhenGone: [forget(8)] }];
  await world.reconciler.change(give("a", ...replaced));
  assert.deepEqual(forgotten(world), [7, 1]);
});

test("rebuilding a table skips removal effects for the elements it keeps", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1));
  await world.reconciler.change(give("a", { object: table(hostNetns, "second") }, portOf(1)));
  assert.deepEqual(forgotten(world), []);
});

test("runs removal effects only after a background deletion completes", async () => {
  const world = newWorld();
  const link: Wanted = { object: bridge(), effectsWhenGone: [forget(1)] };
  await world.reconciler.change(give("a", link));
  const { removed } = await world.reconciler.takeDown(give("a"));
  assert.deepEqual(forgotten(world), []);
  await removed;
  assert.deepEqual(world.kernel.all(), []);
  assert.deepEqual(forgotten(world), [1]);
  await world.reconciler.change(give("a", link));
  void world.reconciler.takeDown(give("a"));
  await world.reconciler.close();
  assert.deepEqual(forgotten(world), [1], "effects run even if the reconciler closes during the deletion");
});

test("skips removal effects for objects that survive a failed deletion or a rollback", async () => {
  const world = newWorld();
  await world.reconciler.change(owned(1, 2));
  refusing(world, ({ op, object }) => op === "delete" && identityOf(object) === identityOf(element("p1")));
  const { removed } = await world.reconciler.takeDown(owned());
  await assert.rejects(removed);
  assert.deepEqual(forgotten(world), [2]);
  world.kernel.onOperation = () => undefined;
  await world.reconciler.sync();
  await world.reconciler.change(owned(3));
  refusing(world, ({ object }) => object.kind === "sysctl");
  const last: Wanted = { object: { ...sysctl("k", "1"), opensTraffic: true } };
  const changes = new Map([...owned(4), ...give("b", last)]);
  await assert.rejects(world.reconciler.change(changes));
  assert.deepEqual(forgotten(world), [4], "the rollback removed only the newly created element");
});
