import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { identityOf, type KernelObject } from "../../../src/linux/kernel/index.ts";
import { Journal } from "../../../src/linux/reconciler/index.ts";
import { needsJournal } from "../../../src/linux/reconciler/previous-values.ts";
import {
  address,
  adopted,
  bridge,
  element,
  file,
  netns,
  port,
  resource,
  sandbox,
  sysctl,
  table,
  up,
  wanted,
} from "./objects.ts";
import { assertObjects, failWhen, newWorld, operations } from "./reconciler-fixture.ts";

const logMartians = (value: string) => sysctl("net/ipv4/conf/all/log_martians", value);

const objectOn = (world: ReturnType<typeof newWorld>, object: KernelObject) =>
  world.kernel.all().find((found) => identityOf(found.object) === identityOf(object))?.object;

test("keeps undo records only for host sysctls and changes to interfaces that weft did not create", () => {
  const own = (link: string) => link === "br0";
  const journaled = [
    logMartians("1"),
    sysctl("k", "1", "eth9"),
    port("eth9"),
    address("eth9", "10.0.0.1/24"),
    up("eth9"),
  ];
  for (const object of journaled) assert.ok(needsJournal(object, own), identityOf(object));
  const marked = [
    sysctl("k", "1", "br0"),
    address("br0", "10.0.0.1/24"),
    up("br0"),
    up("eth0", sandbox),
    bridge(),
    netns(),
    file("a", ""),
    port("br0"),
    table(),
    element("a"),
    resource("a"),
  ];
  for (const object of marked) assert.ok(!needsJournal(object, own), object.kind);
});

test("saves a sysctl's original value and restores it once nothing needs the change", async () => {
  const world = newWorld();
  world.kernel.addForeign([logMartians("0")]);
  world.kernel.onOperation = ({ object }) => {
    if (object.kind === "sysctl" && object.value === "1")
      assert.deepEqual(world.journal.get(identityOf(object))?.previous, logMartians("0"));
    return undefined;
  };
  await world.reconciler.change(
    new Map([
      ["a", wanted(logMartians("1"))],
      ["b", wanted(logMartians("1"))],
    ]),
  );
  assert.deepEqual(objectOn(world, logMartians("1")), logMartians("1"));
  await world.reconciler.tearDown(new Map([["a", []]]));
  assert.deepEqual(objectOn(world, logMartians("1")), logMartians("1"));
  await world.reconciler.tearDown(new Map([["b", []]]));
  assert.deepEqual(objectOn(world, logMartians("1")), logMartians("0"));
  assert.deepEqual([...world.journal.entries()], []);
});

test("teardown restores a pre-existing interface's original addresses and state", async () => {
  const world = newWorld();
  const before = [adopted("eth9"), address("eth9", "10.0.0.1/24")];
  world.kernel.addForeign(before);
  const plan = wanted(
    adopted("eth9"),
    address("eth9", "10.0.0.1/24"),
    address("eth9", "10.9.0.1/24"),
    up("eth9"),
  );
  await world.reconciler.change(new Map([["a", plan]]));
  assertObjects(world, ...plan.map(({ object }) => object));
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  await removed;
  assertObjects(world, ...before);
  assert.deepEqual([...world.journal.entries()], []);
});

test("keeps no undo records for the settings of a bridge that weft creates", async () => {
  const world = newWorld();
  await world.reconciler.change(
    new Map([["a", wanted(bridge(), address("br0", "10.0.0.1/24"), up("br0"), sysctl("k", "1", "br0"))]]),
  );
  assert.deepEqual([...world.journal.entries()], []);
});

test("a failed change leaves no undo records behind", async () => {
  const world = newWorld();
  for (const fails of ["link", "sysctl", "nft-table"]) {
    const error = failWhen(world, ({ object, op }) => op === "create" && object.kind === fails);
    await assert.rejects(
      world.reconciler.change(new Map([["a", wanted(bridge(), logMartians("1"), table())]])),
      error,
    );
    assert.deepEqual([...world.journal.entries()], [], fails);
    assert.deepEqual(
      operations(world).filter((one) => one.includes("sysctl")).length % 2,
      0,
      "every written value was restored",
    );
  }
});

test("restores a sysctl's original value after a crash mid-change", async () => {
  const world = newWorld();
  world.kernel.addForeign([logMartians("0")]);
  world.kernel.apply = () => new Promise(() => {}); // the process dies here
  void world.reconciler.change(new Map([["a", wanted(logMartians("1"))]]));
  while ([...world.journal.entries()].length === 0) await new Promise((resolve) => setImmediate(resolve));
  const { kernel } = newWorld();
  kernel.addForeign([logMartians("1")]); // as if the write had happened before the crash
  const next = newWorld(kernel, world.store);
  assert.deepEqual((await next.reconciler.sync()).failures, []);
  assert.deepEqual(objectOn(next, logMartians("1")), logMartians("0"));
  assert.deepEqual([...next.journal.entries()], []);
});

test("remembers a sysctl's original value across a restart", async () => {
  const world = newWorld();
  world.kernel.addForeign([logMartians("0")]);
  await world.reconciler.change(new Map([["a", wanted(logMartians("1"))]]));
  const next = world.restarted();
  next.reconciler.stage(new Map([["a", wanted(logMartians("1"))]]));
  await next.reconciler.sync();
  await next.reconciler.tearDown(new Map([["a", []]]));
  assert.deepEqual(objectOn(next, logMartians("1")), logMartians("0"));
});

test("skips restoring a sysctl whose interface no longer exists", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9"), sysctl("k", "0", "eth9")]);
  const other = wanted(bridge());
  await world.reconciler.change(
    new Map([
      ["a", wanted(sysctl("k", "1", "eth9"))],
      ["b", other],
    ]),
  );
  world.kernel.removeForeign([adopted("eth9")]);
  const { removed } = await world.reconciler.change(
    new Map([
      ["a", []],
      ["b", wanted(bridge("br1"))],
    ]),
  );
  await removed;
  assert.deepEqual([...world.journal.entries()], []);
  assertObjects(world, bridge("br1"));
});

test("stores one undo record per sysctl, even if the name has special characters", async () => {
  const store = new MemoryStore();
  const journal = new Journal(store);
  const odd = sysctl("näme with ümläuts/and spaces", "");
  await journal.record([
    { object: odd, previous: null },
    { object: logMartians("1"), previous: logMartians("0") },
  ]);
  await journal.record([{ object: odd, previous: null }]);
  const again = new Journal(store);
  assert.deepEqual(again.get(identityOf(odd)), { object: odd, previous: null });
  assert.equal([...again.entries()].length, 2);
  await again.forget([identityOf(odd)]);
  assert.deepEqual(
    [...journal.entries()].map(({ previous }) => previous),
    [logMartians("0")],
  );
});

test("discards undo records from another host or an earlier boot", async () => {
  const store = new MemoryStore();
  const previous = (value: string) => ({ object: logMartians("1"), previous: logMartians(value) });
  await new Journal(store).record([previous("0")]); // no host ID yet
  const journal = new Journal(store);
  await journal.startOn("first boot");
  assert.deepEqual([...journal.entries()], [previous("0")]);
  const same = new Journal(store);
  await same.startOn("first boot");
  assert.deepEqual([...same.entries()], [previous("0")]);
  const next = new Journal(store);
  await next.startOn("second boot");
  assert.deepEqual([...next.entries()], []);
  await next.record([previous("1")]);
  assert.deepEqual(next.get(identityOf(logMartians("1"))), previous("1"));
  await next.startOn("second boot");
  assert.deepEqual([...next.entries()], [previous("1")]);
});

/** A weft bridge with an externally created link as its port. */
const adoptedPort = wanted(bridge(), adopted("eth9"), port("eth9"), up("eth9"));

test("detaches a host NIC from weft's bridge before deleting the bridge", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  assert.deepEqual(
    [...world.journal.entries()],
    [
      { object: port("eth9"), previous: null },
      { object: up("eth9"), previous: null },
    ],
  );
  const done = world.kernel.operations.length;
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  assert.deepEqual([...world.journal.entries()], []);
  await removed;
  const undone = world.kernel.operations.slice(done).map(({ op, object }) => `${op} ${identityOf(object)}`);
  assert.deepEqual(undone, [
    "delete up host eth9",
    "delete port host eth9",
    "delete link host br0",
    "delete link host eth9",
  ]);
  assertObjects(world, adopted("eth9"));
});

test("teardown returns a host NIC to its original bridge", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9"), bridge("theirs"), port("eth9", "theirs"), up("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  assert.deepEqual(objectOn(world, port("eth9")), port("eth9"));
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, adopted("eth9"), bridge("theirs"), port("eth9", "theirs"), up("eth9"));
});

test("teardown does not detach a NIC that someone else has moved to another bridge", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  world.kernel.addForeign([bridge("theirs"), port("eth9", "theirs")]);
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, adopted("eth9"), bridge("theirs"), port("eth9", "theirs"));
  assert.deepEqual([...world.journal.entries()], []);
});

test("startup detaches a host NIC from a bridge that is no longer needed", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  const next = world.restarted();
  const { failures } = await next.reconciler.sync();
  assert.deepEqual(failures, []);
  assertObjects(next, adopted("eth9"));
  assert.deepEqual([...next.journal.entries()], []);
});

/** Simulates replugging the NIC and bringing it up manually. */
const replugNic = (world: ReturnType<typeof newWorld>) =>
  world.kernel.addForeign([adopted("eth9"), up("eth9")]);

test("does not restore a deleted interface's settings onto a new interface with the same name", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  world.kernel.removeForeign([adopted("eth9")]);
  await world.reconciler.sync();
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assert.deepEqual([...world.journal.entries()], []);
  replugNic(world);
  assert.deepEqual((await world.reconciler.sync()).failures, []);
  assertObjects(world, adopted("eth9"), up("eth9"));
});

test("teardown leaves a replugged NIC up if someone else brought it up", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  world.kernel.removeForeign([adopted("eth9")]);
  await world.reconciler.sync();
  assert.deepEqual([...world.journal.entries()], []);
  replugNic(world);
  await world.reconciler.sync();
  assertObjects(world, ...adoptedPort.map(({ object }) => object));
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, adopted("eth9"), up("eth9"));
});

test("brings up a replugged NIC and brings it down again on teardown", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  world.kernel.removeForeign([adopted("eth9")]);
  await world.reconciler.sync();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.sync();
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, adopted("eth9"));
  assert.deepEqual([...world.journal.entries()], []);
});

test("stops tracking the up state of an interface that someone else has brought down", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  await world.reconciler.change(new Map([["a", adoptedPort]]));
  world.kernel.removeForeign([up("eth9")]);
  failWhen(world, ({ op, object }) => op === "create" && object.kind === "up");
  assert.equal((await world.reconciler.sync()).failures.length, 1);
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assert.deepEqual([...world.journal.entries()], []);
  world.kernel.addForeign([up("eth9")]);
  await world.reconciler.sync();
  assertObjects(world, adopted("eth9"), up("eth9"));
});

test("stops tracking the settings of a pre-existing bridge that someone else has deleted", async () => {
  const world = newWorld();
  const theirs = wanted(adopted("br9"), address("br9", "10.9.0.1/24"), sysctl("k", "1", "br9"), up("br9"));
  world.kernel.addForeign([adopted("br9")]);
  await world.reconciler.change(new Map([["a", theirs]]));
  assert.equal([...world.journal.entries()].length, 3);
  world.kernel.removeForeign([adopted("br9")]);
  await world.reconciler.sync();
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assert.deepEqual([...world.journal.entries()], []);
});

test("restores a setting on teardown even if weft could not tell whether its write succeeded", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9")]);
  const { apply, read } = world.kernel;
  world.reconciler.stage(new Map([["a", adoptedPort]]));
  let broken = false;
  world.kernel.apply = async (operations) => {
    await apply.call(world.kernel, operations);
    broken = true;
    throw new Error("broken off");
  };
  world.kernel.read = (query) =>
    broken ? Promise.reject(new Error("still broken")) : read.call(world.kernel, query);
  await world.reconciler.sync();
  Object.assign(world.kernel, { apply, read });
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assert.equal(objectOn(world, up("eth9")), undefined);
  assert.equal(objectOn(world, port("eth9")), undefined);
});

test("teardown leaves an interface up if it was up before weft used it", async () => {
  const world = newWorld();
  world.kernel.addForeign([adopted("eth9"), up("eth9")]);
  world.reconciler.stage(new Map([["a", wanted(adopted("eth9"), up("eth9"))]]));
  await world.reconciler.sync();
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, adopted("eth9"), up("eth9"));
});

test("names the corrupt undo record when loading fails", async () => {
  const store = new MemoryStore();
  const corrupt = { object: logMartians("1"), previous: { ...logMartians("0"), value: 0 } };
  await store.transact((transaction) => transaction.put("journal/key", corrupt));
  await assert.rejects(new Journal(store).startOn("boot"), {
    code: "STORE",
    message: /journal\/key because field previous\.value is invalid/,
  });
});
