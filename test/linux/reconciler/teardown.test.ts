import assert from "node:assert/strict";
import { test } from "node:test";
import {
  identityOf,
  MemoryKernel,
  netnsIdentityOf,
  type Operation,
  type OpResult,
} from "../../../src/linux/kernel/index.ts";
import {
  address,
  bridge,
  element,
  file,
  netns,
  resource,
  sandbox,
  table,
  up,
  veth,
  wanted,
} from "./objects.ts";
import { assertObjects, failWhen, gate, kernelError, newWorld, operations } from "./reconciler-fixture.ts";

/** An in-memory kernel that blocks link deletions until `open` is called. */
class SlowKernel extends MemoryKernel {
  #gate = gate();
  readonly batches: string[][] = [];

  open(): void {
    this.#gate.open();
    this.#gate = gate();
  }

  override async apply(list: readonly Operation[]): Promise<readonly OpResult[]> {
    const slow = list.some(({ op, object }) => op === "delete" && object.kind === "link");
    if (slow) {
      this.batches.push(list.map(({ object }) => identityOf(object)));
      await this.#gate.opened;
    }
    return super.apply(list);
  }
}

const plan = wanted(
  netns(),
  bridge(),
  veth(),
  up("eth0", sandbox),
  file("hosts", ""),
  table(),
  element("br0"),
  resource("dns", { within: [netnsIdentityOf(sandbox)] }),
);

test("removes firewall rules and listeners immediately, and everything else in the background", async () => {
  const kernel = new SlowKernel();
  const world = newWorld(kernel);
  await world.reconciler.change(
    new Map([
      ["a", plan],
      ["b", wanted(table())],
    ]),
  );
  operations(world);
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  assert.deepEqual(operations(world), [`delete ${identityOf(element("br0"))}`]);
  assert.deepEqual(world.handler.log, ["acquire dns {}", "release dns {}"]);
  kernel.open();
  kernel.open();
  let gone = false;
  const waiting = removed.then(() => {
    gone = true;
  });
  while (!gone) {
    kernel.open();
    await new Promise((resolve) => setImmediate(resolve));
  }
  await waiting;
  assertObjects(world, table());
  assert.deepEqual(operations(world).length, 4);
});

test("waits for an interface's pending deletion before recreating the interface", async () => {
  const kernel = new SlowKernel();
  const world = newWorld(kernel);
  await world.reconciler.change(new Map([["a", plan]]));
  await world.reconciler.tearDown(new Map([["a", []]]));
  let created = false;
  const again = world.reconciler.change(new Map([["b", plan]])).then(() => {
    created = true;
  });
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
  assert.equal(created, false);
  kernel.open();
  await again;
  assertObjects(world, ...plan.map(({ object }) => object).filter(({ kind }) => kind !== "resource"));
});

test("a slow background deletion does not block the creation of an unrelated bridge", async () => {
  const kernel = new SlowKernel();
  const world = newWorld(kernel);
  await world.reconciler.change(new Map([["a", plan]]));
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  await world.reconciler.change(new Map([["b", wanted(bridge("br1"), address("br1", "10.1.0.1/24"))]]));
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setImmediate(resolve));
  kernel.open();
  await removed;
  assertObjects(world, bridge("br1"), address("br1", "10.1.0.1/24"));
});

test("batches removals that arrive while another batch is running", async () => {
  const kernel = new SlowKernel();
  const world = newWorld(kernel);
  const names = ["br0", "br1", "br2"];
  await world.reconciler.change(new Map(names.map((name) => [name, wanted(bridge(name))])));
  const first = await world.reconciler.tearDown(new Map([["br0", []]]));
  while (kernel.batches.length === 0) await new Promise((resolve) => setImmediate(resolve));
  const later = [
    await world.reconciler.tearDown(new Map([["br1", []]])),
    await world.reconciler.tearDown(new Map([["br2", []]])),
  ];
  kernel.open();
  await first.removed;
  while (kernel.batches.length === 1) await new Promise((resolve) => setImmediate(resolve));
  kernel.open();
  await Promise.all(later.map(({ removed }) => removed));
  assert.deepEqual(kernel.batches, [
    [identityOf(bridge("br0"))],
    ["br1", "br2"].map((name) => identityOf(bridge(name))),
  ]);
});

test("teardown continues after failures and reports them all", async () => {
  const world = newWorld();
  await world.reconciler.change(
    new Map([["a", wanted(bridge("br0"), bridge("br1"), table(), element("x"))]]),
  );
  const fails = new Set([identityOf(element("x")), identityOf(bridge("br0"))]);
  failWhen(world, ({ op, object }) => op === "delete" && fails.has(identityOf(object)));
  const kept = wanted(table());
  const { removed } = await world.reconciler.tearDown(new Map([["a", kept]]));
  await assert.rejects(removed, ({ message, cause }: Error) => {
    assert.equal(message, "remove: test operation: EBUSY");
    assert.ok(cause instanceof AggregateError);
    assert.equal(cause.errors.length, fails.size);
    return true;
  });
  assertObjects(world, table(), element("x"), bridge("br0"));
  assert.deepEqual(
    world.events.map(({ event }) => event),
    ["removal-failed"],
  );
});

test("emits an event when a background deletion fails", async () => {
  const world = newWorld();
  await world.reconciler.change(new Map([["a", wanted(bridge())]]));
  failWhen(world, ({ op }) => op === "delete");
  await world.reconciler.change(new Map([["a", []]])); // `removed` is never awaited
  await world.reconciler.idle();
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(
    world.events.map(({ event }) => event),
    ["removal-failed"],
  );
});

test("continues with the remaining removals after a kernel batch throws", async () => {
  const world = newWorld();
  await world.reconciler.change(new Map([["a", wanted(bridge("br0"), bridge("br1"))]]));
  const apply = world.kernel.apply.bind(world.kernel);
  let calls = 0;
  world.kernel.apply = async (list) => {
    if (calls++ === 0) throw kernelError(110);
    return apply(list);
  };
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  await assert.rejects(removed, /ETIMEDOUT/);
  assertObjects(world, bridge("br0"));
});

test("drift() waits for pending removals", async () => {
  const kernel = new SlowKernel();
  const world = newWorld(kernel);
  await world.reconciler.change(new Map([["a", plan]]));
  await world.reconciler.tearDown(new Map([["a", []]]));
  const drift = world.reconciler.drift();
  while (kernel.batches.length === 0) await new Promise((resolve) => setImmediate(resolve));
  kernel.open();
  assert.deepEqual(await drift, []);
});
