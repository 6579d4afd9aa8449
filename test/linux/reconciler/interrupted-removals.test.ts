import assert from "node:assert/strict";
import { test } from "node:test";
import { type MacAddress, parseMac } from "../../../src/core/index.ts";
import {
  type DeleteFlowsEffect,
  hostNetns,
  identityOf,
  type KernelObject,
  type LinkObject,
  type NetnsObject,
  type NftElementObject,
} from "../../../src/linux/kernel/index.ts";
import type { Changes, Wanted } from "../../../src/linux/reconciler/index.ts";
import {
  address,
  adopted,
  bridge,
  element,
  file,
  netns,
  resource,
  sandbox,
  sysctl,
  table,
  up,
  wanted,
} from "./objects.ts";
import { assertObjects, failWhen, newWorld, operations, type World } from "./reconciler-fixture.ts";

const changeOf = (owner: string, ...objects: readonly Wanted["object"][]): Changes =>
  new Map([[owner, wanted(...objects)]]);

const runtimeNetns: NetnsObject = { kind: "netns", netns: sandbox, from: "/proc/7/ns/net", identity: "7" };

const moved = (from: string, mac: MacAddress, name = "eth0"): LinkObject => ({
  kind: "link",
  netns: sandbox,
  name,
  spec: { type: "moved", from },
  mac,
});
const mac = parseMac("02:00:00:00:00:01");
const otherMac = parseMac("02:00:00:00:00:02");

const deleteFlows: DeleteFlowsEffect = {
  effect: "delete-flows",
  netns: hostNetns,
  family: 4,
  originalPort: 53,
};
const port: Wanted = { object: element("p53"), effectsWhenGone: [deleteFlows] };

/** Returns a host on which a previous process applied `changes` and then crashed. */
async function afterCrash(changes: Changes, prepare: (world: World) => void = () => {}): Promise<World> {
  const world = newWorld();
  prepare(world);
  await world.reconciler.change(changes);
  operations(world);
  world.kernel.effects.splice(0);
  return world.restarted();
}

/** Runs a sync that resumes the interrupted removals, and waits for them to finish. */
async function resume(world: World, ...interrupted: readonly Changes[]): Promise<void> {
  const { failures, tornDown } = await world.reconciler.sync({ interrupted });
  assert.deepEqual(failures, []);
  for (const { removed } of tornDown) await removed;
}

test("crash recovery finishes an interrupted teardown without recreating anything", async () => {
  const objects = [netns(), file("hosts", "a\n"), bridge(), address("br0", "10.0.0.1/24"), table()];
  const first = await afterCrash(changeOf("a", ...objects, resource("dns")));
  await resume(first, changeOf("a", ...objects, resource("dns")));
  assertObjects(first);
  assert.deepEqual(first.handler.log, []);
  operations(first);
  const second = first.restarted();
  await resume(second, changeOf("a", ...objects));
  assert.deepEqual(operations(second), []);
  assert.deepEqual([...second.reconciler.desired.owners()], []);
});

test("crash recovery moves a deleted container's interface back to the host", async () => {
  const objects = [netns(), moved("pg0", mac), address("eth0", "10.0.0.2/24", sandbox), up("eth0", sandbox)];
  const plan = changeOf("a", ...objects);
  const world = await afterCrash(plan, ({ kernel }) => kernel.addForeign([adopted("pg0")]));
  await resume(world, plan);
  assertObjects(world, adopted("pg0"));
  operations(world);
  await resume(world.restarted(), plan);
  assert.deepEqual(operations(world), []);
});

test("crash recovery removes weft's rules from a container's namespace but keeps another program's interface", async () => {
  const plan = changeOf("a", runtimeNetns, up("lo", sandbox), table(sandbox), element("x", sandbox));
  const world = await afterCrash(plan);
  const tunnel: LinkObject = { ...adopted("tun0"), netns: sandbox };
  world.kernel.addForeign([tunnel]);
  await resume(world, plan);
  assert.deepEqual(operations(world), [
    `delete ${identityOf(table(sandbox))}`,
    `delete ${identityOf(runtimeNetns)}`,
  ]);
  const inside = "/proc/7/ns/net";
  assertObjects(world, { ...tunnel, netns: inside }, up("lo", inside));
});

test("crash recovery flushes the conntrack entries of a port that was being unpublished", async () => {
  const plan: Changes = new Map([["a", [{ object: table() }, port]]]);
  const before = await afterCrash(plan);
  await resume(before, plan);
  assert.deepEqual(before.kernel.effects.splice(0), [deleteFlows]);
  const after = before.restarted();
  await resume(after, plan);
  assert.deepEqual(after.kernel.effects, [deleteFlows]);
});

test("crash recovery keeps a port rule that was due for deletion but is needed again", async () => {
  const plan: Changes = new Map([["a", [{ object: table() }, port]]]);
  const world = await afterCrash(plan);
  world.reconciler.stage(new Map([["b", [{ object: table() }, port]]]));
  await resume(world, plan);
  assert.deepEqual(operations(world), []);
  assert.deepEqual(world.kernel.effects, []);
  assertObjects(world, table(), element("p53"));
});

test("crash recovery replaces a stale port rule when the port has been reassigned", async () => {
  const plan: Changes = new Map([["a", [{ object: table() }, port]]]);
  const world = await afterCrash(plan);
  const other: NftElementObject = { ...element("p53"), element: { key: ["p53"], data: ["elsewhere"] } };
  world.reconciler.stage(changeOf("b", table(), other));
  await resume(world, plan);
  assert.deepEqual(world.kernel.effects, [deleteFlows]);
  const existing = world.kernel.all().find(({ object }) => identityOf(object) === identityOf(other));
  assert.deepEqual(existing?.object, other);
});

test("crash recovery leaves an interface alone if its name matches but its MAC address differs", async () => {
  const plan = changeOf("a", moved("pg0", mac));
  for (const [own, returned] of [
    [mac, ["pg0"]],
    [otherMac, []],
  ] as const) {
    const world = await afterCrash(changeOf("box", netns()), ({ kernel }) =>
      kernel.addForeign([adopted("pg0"), adopted("pg1")]),
    );
    const existing = own === mac ? moved("pg0", mac) : moved("pg1", otherMac);
    await world.kernel.apply([{ op: "create", object: existing }]);
    world.reconciler.stage(new Map([...changeOf("box", netns()), ...changeOf("b", moved("pg1", otherMac))]));
    operations(world);
    await resume(world, plan);
    const expected = own === mac ? ["delete", "create"].map((op) => `${op} ${identityOf(existing)}`) : [];
    assert.deepEqual(operations(world), expected);
    const names = world.kernel.all().flatMap(({ object }) => (object.kind === "link" ? [object.name] : []));
    assert.deepEqual(names.sort(), own === mac ? ["eth0", ...returned] : ["eth0", "pg0"]);
  }
});

test("crash recovery does not delete another program's interface that has the same name", async () => {
  const world = newWorld();
  const theirs: readonly KernelObject[] = [bridge(), up("br0"), sysctl("net/ipv4/ip_forward", "0")];
  world.kernel.addForeign(theirs);
  await resume(world, changeOf("a", bridge(), sysctl("net/ipv4/ip_forward", "1")));
  assert.deepEqual(operations(world), []);
  assertObjects(world, ...theirs);
});

test("one failed deletion does not block the rest of crash recovery", async () => {
  const first = changeOf("a", netns(), moved("pg0", mac));
  const second = changeOf("b", bridge());
  const world = await afterCrash(new Map([...first, ...second]), ({ kernel }) =>
    kernel.addForeign([adopted("pg0")]),
  );
  failWhen(world, ({ op, object }) => op === "delete" && object.kind === "link" && object.name === "eth0");
  const { tornDown } = await world.reconciler.sync({ interrupted: [first, second] });
  const [one, other] = tornDown;
  await assert.rejects(
    one?.removed ?? Promise.resolve(),
    /netns .* was kept because it contains link .* eth0,/,
  );
  await other?.removed;
  // The namespace is kept, because deleting it would destroy the link.
  assertObjects(world, netns(), { ...moved("pg0", mac), spec: { type: "adopted" } });
  world.kernel.onOperation = () => undefined;
  await resume(world, first);
  assertObjects(world, adopted("pg0"));
});
