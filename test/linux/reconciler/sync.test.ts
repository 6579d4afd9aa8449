import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parseMac } from "../../../src/core/index.ts";
import {
  type Effect,
  identityOf,
  type KernelObject,
  netnsIdentityOf,
} from "../../../src/linux/kernel/index.ts";
import { turnsDuring } from "../../support/event-loop-turns.ts";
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
  veth,
  vlan,
  wanted,
} from "./objects.ts";
import { assertObjects, failWhen, identitiesOn, newWorld, operations } from "./reconciler-fixture.ts";

const announce: Effect = {
  effect: "announce",
  netns: sandbox,
  link: "eth0",
  mac: parseMac("02:00:00:00:00:02"),
  addresses: [parseAddress("10.0.0.2")],
};
const dns = resource("dns", { within: [netnsIdentityOf(sandbox)] });
const objects: readonly KernelObject[] = [
  netns(),
  file("hosts", "a\n"),
  bridge(),
  veth(),
  port(),
  address("eth0", "10.0.0.2/24", sandbox),
  up("br0"),
  up("veth0"),
  up("eth0", sandbox),
  sysctl("net/ipv4/conf/all/log_martians", "1"),
  table(),
  element("br0"),
  element("br1"),
];
const plan = [
  ...wanted(...objects.filter(({ kind }) => kind !== ("element" as string))).map((one) =>
    identityOf(one.object as KernelObject) === identityOf(up("eth0", sandbox))
      ? { ...one, effects: [announce] }
      : one,
  ),
  ...wanted(dns),
];

async function running() {
  const world = newWorld();
  await world.reconciler.change(new Map([["a", plan]]));
  operations(world);
  world.kernel.effects.splice(0);
  return world;
}

test("makes no kernel changes after a restart if nothing has drifted", async () => {
  const before = await running();
  const world = before.restarted();
  world.reconciler.stage(new Map([["a", plan]]));
  assert.deepEqual((await world.reconciler.sync()).failures, []);
  assert.deepEqual(operations(world), []);
  assert.deepEqual(world.handler.log, ["acquire dns {}"]); // resources don't survive a restart
  assert.deepEqual(world.kernel.effects, []);
  assert.deepEqual(await world.reconciler.drift(), []);
});

test("reports a tampered nftables table as a single repair", async () => {
  const world = await running();
  await world.kernel.apply([{ op: "change", object: table(undefined, "tampered"), previous: table() }]);
  const { repaired } = await world.reconciler.syncRules();
  const changed = repaired.filter(({ drift }) => drift === "changed");
  assert.deepEqual(
    changed.map(({ identity }) => identity),
    [identityOf(table())],
  );
});

test("syncRules() deletes an nftables table only after pending interface deletions finish", async () => {
  const world = await running();
  const { removed } = await world.reconciler.tearDown(new Map([["a", []]]));
  const { repaired } = await world.reconciler.syncRules();
  await removed;
  assert.deepEqual(repaired, []);
  const deleted = operations(world);
  const indexOf = (object: KernelObject) => deleted.indexOf(`delete ${identityOf(object)}`);
  assert.ok(indexOf(bridge()) >= 0 && indexOf(bridge()) < indexOf(table()), deleted.join("\n"));
});

test("does not restart the DNS listener when nothing has drifted", async () => {
  const world = await running();
  await world.reconciler.sync();
  assert.deepEqual(world.handler.log, ["acquire dns {}"]);
  assert.deepEqual(operations(world), []);
});

test("resends address announcements that a crash may have skipped", async () => {
  const world = (await running()).restarted();
  world.reconciler.stage(new Map([["a", plan]]));
  world.kernel.removeForeign([up("eth0", sandbox)]);
  await world.reconciler.sync({ repeatEffectsOf: new Set(["a", "nobody"]) });
  assert.deepEqual(world.kernel.effects, [announce]);
  await world.reconciler.sync({ repeatEffectsOf: new Set(["a"]) });
  assert.equal(world.kernel.effects.length, 2);
});

test("removes weft's orphaned interfaces and rules but keeps those of other programs", async () => {
  const world = (await running()).restarted();
  const foreign = [bridge("docker0"), up("docker0"), address("docker0", "172.17.0.1/16"), adopted("eth9")];
  world.kernel.addForeign(foreign);
  await world.reconciler.sync();
  assertObjects(world, ...foreign, sysctl("net/ipv4/conf/all/log_martians", "0"));
});

test("the startup sync continues after failures and returns them", async () => {
  const world = newWorld();
  world.reconciler.stage(
    new Map([
      ["a", plan],
      ["b", wanted(bridge("br7"), address("br7", "10.7.0.1/24"), element("br7"))],
    ]),
  );
  failWhen(
    world,
    ({ object }) =>
      identityOf(object) === identityOf(bridge("br7")) || identityOf(object) === identityOf(element("br0")),
  );
  const { failures } = await world.reconciler.sync();
  assert.deepEqual(
    failures.map(({ step }) => step.identity),
    [identityOf(bridge("br7")), identityOf(element("br0"))],
  );
  assertObjects(
    world,
    ...objects.filter((one) => identityOf(one) !== identityOf(element("br0"))),
    element("br7"),
  );
});

test("reports a single error when a veth cannot be created, with no follow-on errors", async () => {
  const world = newWorld();
  world.reconciler.stage(new Map([["a", plan]]));
  const error = failWhen(world, ({ object }) => object.kind === "link" && object.spec.type === "veth");
  const { failures } = await world.reconciler.sync();
  assert.deepEqual(
    failures.map((one) => [one.step.identity, one.error]),
    [[identityOf(veth()), error]],
  );
});

test("keeps the cached kernel state if a read fails", async () => {
  const world = await running();
  const read = world.kernel.read.bind(world.kernel);
  world.kernel.read = () => Promise.reject(new Error("unreadable"));
  await assert.rejects(world.reconciler.sync(), /unreadable/);
  world.kernel.read = read;
  await world.reconciler.change(new Map([["a", plan]]));
  assert.deepEqual(operations(world), []);
});

test("moves a container's link back to the host on teardown, even after a restart", async () => {
  const world = newWorld();
  const moved = bridge("eth0", { netns: sandbox, spec: { type: "moved", from: "tap7" } });
  world.kernel.addForeign([adopted("tap7")]);
  const changes = new Map([["a", wanted(netns(), moved, up("eth0", sandbox))]]);
  await world.reconciler.change(changes);
  const next = world.restarted();
  next.reconciler.stage(changes);
  operations(world);
  assert.deepEqual((await next.reconciler.sync()).failures, []);
  assert.deepEqual(operations(world), []);
  const { removed } = await next.reconciler.tearDown(new Map([["a", []]]));
  await removed;
  assertObjects(next, adopted("tap7"));
});

test("reports a name collision with a third-party link and leaves that link alone", async () => {
  const world = newWorld();
  world.kernel.addForeign([bridge()]);
  world.reconciler.stage(new Map([["a", wanted(bridge())]]));
  const { failures } = await world.reconciler.sync();
  assert.equal(failures.length, 1);
  await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
  assertObjects(world, bridge());
});

for (const when of ["after a start", "before a crash"] as const)
  test(`keeps another program's interface when a weft interface of the same name is removed ${when}`, async () => {
    const world = newWorld();
    const plan = (own: KernelObject, name: string) =>
      wanted(own, sysctl(`k/${name}`, "1", name), address(name, "10.0.0.1/24"), up(name));
    const theirs = ["br0", "eth9.10"].flatMap((name) => [
      adopted(name),
      sysctl(`k/${name}`, "1", name),
      address(name, "10.0.0.1/24"),
      up(name),
    ]);
    const foreign = [adopted("eth9"), up("eth9"), ...theirs];
    world.kernel.addForeign(foreign);
    const changes = new Map([["a", [...plan(bridge(), "br0"), ...plan(vlan(10), "eth9.10")]]]);
    if (when === "after a start") {
      world.reconciler.stage(changes);
      const { failures } = await world.reconciler.sync();
      assert.deepEqual(
        failures.map(({ step }) => step.identity),
        [identityOf(bridge()), identityOf(vlan(10))],
      );
      await (await world.reconciler.tearDown(new Map([["a", []]]))).removed;
    } else {
      const [takenDown] = (await world.reconciler.sync({ interrupted: [changes] })).tornDown;
      await takenDown?.removed;
    }
    assertObjects(world, ...foreign);
    assert.deepEqual(operations(world), []);
  });

test("reports and repairs every kind of drift", async () => {
  const world = await running();
  const before = identitiesOn(world);
  world.kernel.removeForeign([table(), up("veth0"), netns()]);
  const tampered = bridge("br0", { mtu: 9000 });
  world.kernel.addForeign([sysctl("net/ipv4/conf/all/log_martians", "0"), file("hosts", "b\n")]);
  world.reconciler.stage(
    new Map([
      [
        "a",
        plan.map((one) =>
          one.object.kind === "link" && one.object.name === "br0"
            ? { object: bridge("br0", { mtu: 1400 }) }
            : one,
        ),
      ],
    ]),
  );
  await world.kernel.apply([{ op: "create", object: bridge("left") }]);
  world.kernel.addForeign([tampered]);
  const drifts = await world.reconciler.drift();
  const lines = drifts.map(({ drift, identity }) => `${drift} ${identity}`).sort();
  const missing = [
    netns(),
    veth(),
    port(),
    address("eth0", "10.0.0.2/24", sandbox),
    up("veth0"),
    up("eth0", sandbox),
    table(),
    element("br0"),
    element("br1"),
  ];
  assert.deepEqual(
    lines,
    [
      ...[tampered, sysctl("net/ipv4/conf/all/log_martians", "1"), file("hosts", "")].map(
        (one) => `changed ${identityOf(one)}`,
      ),
      `left-over ${identityOf(bridge("left"))}`,
      ...missing.map((one) => `missing ${identityOf(one)}`),
    ].sort(),
  );
  assert.deepEqual((await world.reconciler.sync()).failures, []);
  assert.deepEqual(await world.reconciler.drift(), []);
  assert.deepEqual(identitiesOn(world), before);
  assert.deepEqual(world.handler.log, ["acquire dns {}", "release dns {}", "acquire dns {}"]); // its namespace was recreated
});

test("close() releases the remaining resources even if the DNS listener fails to stop", async () => {
  const world = await running();
  await world.reconciler.change(new Map([["b", wanted(resource("other"))]]));
  const before = identitiesOn(world);
  world.handler.failOn.add("release dns {}");
  await assert.rejects(world.reconciler.close(), /cannot release dns/);
  assert.deepEqual(world.handler.log, ["acquire dns {}", "acquire other {}", "release other {}"]);
  assert.deepEqual(identitiesOn(world), before);
});

test("yields to the event loop while diffing thousands of nftables elements", async () => {
  const { reconciler } = newWorld();
  const elements = Array.from({ length: 5000 }, (_, i) => element(`link${i}`));
  await reconciler.change(new Map([["owner", wanted(table(), ...elements)]]));
  assert.ok((await turnsDuring(() => reconciler.sync())) >= 5);
  assert.ok((await turnsDuring(() => reconciler.drift())) >= 10);
});
