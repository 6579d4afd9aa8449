import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError, parseAddress, parseMac } from "../../../src/core/index.ts";
import { type Effect, identityOf, MemoryKernel, netnsIdentityOf } from "../../../src/linux/kernel/index.ts";
import type { Wanted } from "../../../src/linux/reconciler/index.ts";
import {
  address,
  bridge,
  element,
  file,
  netns,
  port,
  resource,
  route,
  sandbox,
  sysctl,
  table,
  up,
  veth,
  wanted,
} from "./objects.ts";
import {
  assertObjects,
  failWhen,
  identitiesOn,
  kernelError,
  newWorld,
  operations,
  type World,
} from "./reconciler-fixture.ts";

const network = wanted(
  bridge(),
  address("br0", "10.0.0.1/24"),
  up("br0"),
  sysctl("net/ipv4/conf/all/log_martians", "1"),
  table(),
  element("br0"),
);
const endpoint = wanted(
  veth(),
  port(),
  address("eth0", "10.0.0.2/24", sandbox),
  up("veth0"),
  up("eth0", sandbox),
  route("eth0", "10.0.0.1"),
  resource("name", { type: "thing" }),
);
const box = wanted(
  netns(),
  up("lo", sandbox),
  file("hosts", "127.0.0.1 localhost\n"),
  resource("dns", { within: [netnsIdentityOf(sandbox)] }),
);
const objectsOf = (...plans: readonly (readonly Wanted[])[]) => plans.flat().map(({ object }) => object);
const kernelObjects = (...plans: readonly (readonly Wanted[])[]) =>
  objectsOf(...plans).filter(({ kind }) => kind !== "resource");

const announce: Effect = {
  effect: "announce",
  netns: sandbox,
  link: "eth0",
  mac: parseMac("02:00:00:00:00:02"),
  addresses: [parseAddress("10.0.0.2")],
};

async function applyAll(world: World): Promise<void> {
  await world.reconciler.change(new Map([["network", network]]));
  await world.reconciler.change(
    new Map([
      ["box", box],
      ["endpoint", endpoint],
    ]),
  );
}

test("applying the same network configuration twice changes nothing the second time", async () => {
  const world = newWorld();
  await applyAll(world);
  assertObjects(world, ...kernelObjects(network, endpoint, box));
  assert.deepEqual(world.handler.log, ["acquire dns {}", "acquire name {}"]);
  operations(world);
  await applyAll(world);
  assert.deepEqual(operations(world), []);
  assert.equal(world.handler.log.length, 2);
});

test("rejects conflicting definitions of the same link before touching the kernel", async () => {
  const world = newWorld();
  await applyAll(world);
  operations(world);
  const other = wanted(bridge("br1"), bridge("br0", { mtu: 9000 }));
  await assert.rejects(world.reconciler.change(new Map([["other", other]])), (error) =>
    isWeftError(error, "OBJECT_CONFLICT"),
  );
  assert.deepEqual(operations(world), []);
  assert.deepEqual(world.reconciler.desired.wantedBy("other"), []);
});

test("rolls back completely and rethrows if any step of a change fails", async () => {
  const changed = new Map([
    ["box", box],
    ["endpoint", endpoint],
    ["network", [...network, ...wanted(element("br9"))].filter(({ object }) => object.kind !== "sysctl")],
  ]);
  const baseline = newWorld();
  await baseline.reconciler.change(new Map([["network", network]]));
  operations(baseline);
  await baseline.reconciler.change(changed);
  const count = operations(baseline).length;
  assert.ok(count > 10);
  for (let at = 0; at < count; at++) {
    const world = newWorld();
    await world.reconciler.change(new Map([["network", network]]));
    const before = identitiesOn(world);
    let left = at;
    const error = kernelError();
    world.kernel.onOperation = () => (left-- === 0 ? error : undefined);
    await assert.rejects(world.reconciler.change(changed), error, `operation ${at}`);
    assert.deepEqual(identitiesOn(world), before, `operation ${at}`);
    assert.deepEqual(await world.reconciler.drift(), [], `operation ${at}`);
    assert.equal(
      world.handler.log.filter((line) => line.startsWith("acquire")).length,
      world.handler.log.filter((line) => line.startsWith("release")).length,
    );
    assert.deepEqual([...world.journal.entries()].length, 1, `operation ${at}`);
    await world.reconciler.change(changed);
    assertObjects(
      world,
      ...kernelObjects(...changed.values()),
      sysctl("net/ipv4/conf/all/log_martians", "0"),
    );
  }
});

test("rolls back kernel changes if registering a DNS name fails", async () => {
  const world = newWorld();
  world.handler.failOn.add("acquire name {}");
  await world.reconciler.change(new Map([["network", network]]));
  const before = identitiesOn(world);
  await assert.rejects(
    world.reconciler.change(
      new Map([
        ["box", box],
        ["endpoint", endpoint],
      ]),
    ),
    /cannot acquire name/,
  );
  assert.deepEqual(identitiesOn(world), before);
  assert.deepEqual(world.handler.log, ["acquire dns {}", "release dns {}"]);
});

test("restores a DNS listener's previous port if switching to a new port fails", async () => {
  const world = newWorld();
  const plan = (port: number) => new Map([["a", wanted(resource("dns", { spec: { port } }))]]);
  await world.reconciler.change(plan(1));
  world.handler.failOn.add('acquire dns {"port":2}');
  await assert.rejects(world.reconciler.change(plan(2)), /cannot acquire/);
  assert.deepEqual(world.handler.log.splice(0), [
    'acquire dns {"port":1}',
    'release dns {"port":1}',
    'acquire dns {"port":1}',
  ]);
  await world.reconciler.change(plan(3));
  assert.deepEqual(world.handler.log, ['release dns {"port":1}', 'acquire dns {"port":3}']);
});

test("rolls back a batch of kernel operations that was interrupted partway", async () => {
  class FlakyKernel extends MemoryKernel {
    breaksAfter: number | undefined;
    override async apply(list: Parameters<MemoryKernel["apply"]>[0]) {
      const { breaksAfter } = this;
      if (breaksAfter === undefined) return super.apply(list);
      this.breaksAfter = undefined;
      await super.apply(list.slice(0, breaksAfter));
      throw kernelError(105);
    }
  }
  for (let after = 0; after < 6; after++) {
    const kernel = new FlakyKernel();
    const world = newWorld(kernel);
    await world.reconciler.change(new Map([["network", network]]));
    const before = identitiesOn(world);
    kernel.breaksAfter = after;
    await assert.rejects(
      world.reconciler.change(
        new Map([
          ["box", box],
          ["endpoint", endpoint],
        ]),
      ),
      /ENOBUFS/,
    );
    assert.deepEqual(identitiesOn(world), before, `after ${after}`);
    await world.reconciler.change(
      new Map([
        ["box", box],
        ["endpoint", endpoint],
      ]),
    );
    assertObjects(world, ...kernelObjects(network, endpoint, box));
  }
});

test("can delete an interface and reuse its name in the same change", async () => {
  const world = newWorld();
  await world.reconciler.change(
    new Map([
      ["box", box],
      ["a", wanted(veth("vetha"), up("eth0", sandbox))],
    ]),
  );
  const { removed } = await world.reconciler.change(
    new Map([
      ["a", []],
      ["b", wanted(veth("vethb"), up("eth0", sandbox))],
    ]),
  );
  await removed;
  assertObjects(world, ...kernelObjects(box), veth("vethb"), up("eth0", sandbox));
});

test("keeps a container's default route when switching to another interface and deleting the old one", async () => {
  const world = newWorld();
  const pair = (n: number) =>
    wanted(
      veth(`veth${n}`, `eth${n}`),
      address(`eth${n}`, `10.${n}.0.2/24`, sandbox),
      up(`eth${n}`, sandbox),
    );
  const routeVia = (n: number) => wanted(route(`eth${n}`, `10.${n}.0.1`));
  await world.reconciler.change(
    new Map([
      ["box", [...box, ...routeVia(0)]],
      ["a", pair(0)],
      ["b", pair(1)],
    ]),
  );
  const { removed } = await world.reconciler.tearDown(
    new Map([
      ["box", [...box, ...routeVia(1)]],
      ["a", []],
    ]),
  );
  await removed;
  assertObjects(world, ...kernelObjects(box, pair(1), routeVia(1)));
  operations(world);
  await world.reconciler.change(new Map([["box", box]]));
  await world.reconciler.idle();
  assert.deepEqual(operations(world), [`delete ${identityOf(route("eth1", "10.1.0.1"))}`]);
});

test("announces a container's IP address only after network setup succeeds", async () => {
  const world = newWorld();
  const plan = endpoint.map((one) =>
    one.object.kind === "up" && one.object.netns === sandbox ? { ...one, effects: [announce] } : one,
  );
  await world.reconciler.change(
    new Map([
      ["network", network],
      ["box", box],
    ]),
  );
  const changes = new Map([["endpoint", plan]]);
  failWhen(world, ({ object }) => object.kind === "route");
  await assert.rejects(world.reconciler.change(changes));
  assert.deepEqual(world.kernel.effects, []);
  world.kernel.onOperation = () => undefined;
  await world.reconciler.change(changes);
  await world.reconciler.change(changes);
  assert.deepEqual(world.kernel.effects, [announce]);
});

test("a failed IP address announcement does not fail network setup", async () => {
  const world = newWorld();
  const errors = [kernelError(), kernelError(19), undefined]; // 19 is ENODEV: the link was deleted concurrently
  world.kernel.run = async () => errors;
  const plan = ["br0", "br1", "br2"].map((link) => ({
    object: bridge(link),
    effects: [{ ...announce, link }],
  }));
  await world.reconciler.change(new Map([["a", plan]]));
  assert.deepEqual(world.events, [
    { event: "effect-failed", effect: { ...announce, link: "br0" }, error: errors[0] },
  ]);
});

test("reports one error per IP address announcement when a whole batch fails", async () => {
  const world = newWorld();
  const broken = new Error("broken off");
  world.kernel.run = () => Promise.reject(broken);
  const effects = [announce, { ...announce, link: "br1" }];
  await world.reconciler.change(new Map([["a", [{ object: bridge(), effects }]]]));
  assert.deepEqual(
    world.events,
    effects.map((effect) => ({ event: "effect-failed", effect, error: broken })),
  );
});
