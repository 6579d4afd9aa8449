import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError, parseAddress, parseMac } from "../../../../src/core/index.ts";
import type { KernelObject } from "../../../../src/linux/kernel/index.ts";
import { KernelError } from "../../../../src/linux/kernel/index.ts";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { dumpState } from "../records/state-dump.ts";
import { onBoth, type World, withFakeHost } from "../world.ts";

const hostObjects = (world: World, isWanted: (object: KernelObject) => boolean) =>
  world.fakeKernel.all().flatMap(({ object }) => (isWanted(object) ? [object] : []));

test("creates only one network when incompatible networks race for the same parent interface", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    const options = { parent: "eth0" };
    const outcomes = await Promise.allSettled([
      controller.createNetwork("macvlan", "n1", { options }),
      controller.createNetwork("ipvlan", "n2", { options }),
      controller.createNetwork("macvlan", "n3", { options: { ...options, macvlan_mode: "passthru" } }),
    ]);
    const errors = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason] : []));
    assert.equal(errors.length, 2);
    for (const reason of errors) assert.ok(isWeftError(reason, "PARENT_IN_USE"), String(reason));
    await world.settle();
    assert.equal(controller.networks().length, 1);
  }));

test("keeps a shared VLAN interface until the last network using it is deleted", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    const before = await dumpState(world);
    const vlans = () =>
      hostObjects(world, ({ kind, ...rest }) => kind === "link" && "name" in rest && rest.name === "eth0.10");
    for (let round = 0; round < 5; round++) {
      const names = Array.from({ length: 5 }, (_, i) => `n${round}-${i}`);
      await Promise.all(
        names.map((name) => controller.createNetwork("macvlan", name, { options: { parent: "eth0.10" } })),
      );
      assert.equal(vlans().length, 1);
      const last = names.pop() ?? "";
      await Promise.all(names.map((name) => controller.network(name).delete()));
      await world.settle();
      assert.equal(vlans().length, 1, "one network still uses it");
      // The next round starts while this deletion is still in progress.
      await controller.network(last).delete();
    }
    await world.settle();
    assert.deepEqual(await dumpState(world), before);
    assert.deepEqual(world.events, []);
  }));

test("refuses to recreate an administrator's VLAN interface that was deleted while in use", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    hand.addVlan("eth0.10", "eth0", 10);
    const options = { parent: "eth0.10" };
    const first = await controller.createNetwork("macvlan", "n1", { options });
    hand.deleteLink("eth0.10");
    for (const driver of ["macvlan", "ipvlan"])
      await assert.rejects(
        () => controller.createNetwork(driver, "n2", { options }),
        (error) =>
          isWeftError(error, "PARENT_MISSING") && /network n1 still depends on it\. /.test(error.message),
      );
    // No settle() needed: createNetwork() waits for conflicting deletions.
    await first.delete();
    await controller.createNetwork("ipvlan", "n2", { options });
    assert.deepEqual(await controller.drift(), []);
  }));

onBoth("a parent can be used in another mode as soon as its network is deleted", async (world) => {
  const { controller, hand } = world;
  hand.addUplink("eth0");
  for (const mode of ["bridge", "passthru", "vepa", "passthru"]) {
    const options = { parent: "eth0", macvlan_mode: mode };
    const network = await controller.createNetwork("macvlan", "net", { options });
    const box = await controller.createSandbox("box");
    await box.connect(network);
    // No settle() needed: createNetwork() waits for conflicting deletions.
    await box.delete();
    await network.delete();
  }
  await world.settle();
  assert.deepEqual(await controller.drift(), []);
});

onBoth("the only endpoint of a passthru network can be replaced without an explicit wait", async (world) => {
  const { controller, hand } = world;
  hand.addUplink("eth0");
  const options = { parent: "eth0", macvlan_mode: "passthru" };
  const network = await controller.createNetwork("macvlan", "net", { options });
  const box = await controller.createSandbox("box");
  for (let round = 0; round < 5; round++) {
    await box.connect(network, { name: "only" });
    await assert.rejects(
      () => network.createEndpoint("second"),
      (error) => isWeftError(error, "NETWORK_FULL") && error.message.endsWith("limit of 1 (in use by only)"),
    );
    assert.equal((await network.endpoint("only").info()).macAddress, undefined);
    await network.endpoint("only").delete({ force: true });
  }
  await world.settle();
  assert.deepEqual(await controller.drift(), []);
});

test("rolls back a network when the kernel rejects its VLAN link", () =>
  withFakeHost(async (world) => {
    world.hand.addUplink("eth0");
    const before = await dumpState(world);
    for (const kind of ["link", "up", "sysctl"] as const) {
      world.fakeKernel.onOperation = ({ op, object }) =>
        op === "create" && object.kind === kind && JSON.stringify(object).includes("eth0.10")
          ? new KernelError({ errno: 16, call: "create", object: "eth0.10" })
          : undefined;
      await assert.rejects(
        () => world.controller.createNetwork("macvlan", "n1", { options: { parent: "eth0.10" } }),
        /EBUSY/,
      );
      world.fakeKernel.onOperation = () => undefined;
      await world.settle();
      assert.deepEqual(await dumpState(world), before, kind);
    }
  }));

onBoth("a dry run can create a network on a parent without changing the host", async (world) => {
  const { controller, hand } = world;
  hand.addUplink("eth0");
  const before = await dumpState(world);
  const fake = await controller.dryRun();
  try {
    const network = await fake.controller.createNetwork("macvlan", "n1", { options: { parent: "eth0" } });
    const box = await fake.controller.createSandbox("c1");
    await box.connect(network);
    const steps = fake.steps().map(({ step, object }) => `${step} ${object.kind}`);
    assert.ok(steps.includes("create link"), steps.join());
    await assert.rejects(
      () =>
        fake.controller.createNetwork("macvlan", "n2", {
          options: { parent: "eth0", macvlan_mode: "passthru" },
        }),
      (error) => isWeftError(error, "PARENT_IN_USE"),
    );
  } finally {
    await fake.close();
  }
  assert.deepEqual(await dumpState(world), before);
});

onBoth("rejects passthru mode on a parent that has IP addresses", async (world) => {
  const { controller, hand } = world;
  hand.addUplink("eth0");
  const options = { parent: "eth0", macvlan_mode: "passthru" };
  const isExpected = (error: unknown) => isWeftError(error, "PARENT_HAS_ADDRESSES");
  const network = await controller.createNetwork("macvlan", "net", { options });
  hand.addAddress("eth0", "192.0.2.5/24");
  const box = await controller.createSandbox("box");
  await assert.rejects(() => box.connect(network), isExpected);
  assert.equal(network.joined, false);
  await network.delete();
  await assert.rejects(() => controller.createNetwork("macvlan", "net", { options }), isExpected);
  const shared = await controller.createNetwork("macvlan", "net", { options: { parent: "eth0" } });
  await box.connect(shared);
  assert.equal(shared.joined, true);
});

test("connecting a container fails if another LAN host takes its IP address at the last moment", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    const { facts } = world.bare;
    assert.ok(facts instanceof FakeHostFacts);
    hand.addUplink("eth0");
    const ipam = { subnets: [{ subnet: "192.168.57.0/24" }] };
    const network = await controller.createNetwork("macvlan", "net", { options: { parent: "eth0" }, ipam });
    const box = await controller.createSandbox("box");
    const before = await dumpState(world);
    facts.claimed.set(parseAddress("192.168.57.1"), parseMac("02:00:00:00:00:99"));
    const isExpected = (error: unknown) =>
      isWeftError(error, "ADDRESS_CONFLICT") &&
      error.message.startsWith("address 192.168.57.1 is already in use by 02:00:00:00:00:99 on eth0");
    await assert.rejects(() => box.connect(network), isExpected);
    assert.deepEqual(await dumpState(world), before);
    const endpoint = await network.createEndpoint("e1", { ipv4Address: parseAddress("192.168.57.9") });
    facts.claimed.set(parseAddress("192.168.57.9"), parseMac("02:00:00:00:00:99"));
    await assert.rejects(
      () => endpoint.join(box),
      (error) => isWeftError(error, "ADDRESS_CONFLICT"),
    );
    facts.claimed.clear();
    await endpoint.join(box);
    assert.equal(facts.guards, 0);
  }));

test("shortens each duplicate-address check on a slow host so that a free IP is still found", () =>
  withFakeHost(async (world) => {
    const { controller, hand, clock } = world;
    hand.addUplink("eth0");
    const { facts } = world.bare;
    assert.ok(facts instanceof FakeHostFacts);
    const ipam = { subnets: [{ subnet: "10.9.0.0/24" }] };
    const network = await controller.createNetwork("macvlan", "lan", { options: { parent: "eth0" }, ipam });
    const mac = parseMac("02:00:00:00:00:99");
    for (let i = 1; i <= 40; i++) facts.inUse.set(parseAddress(`10.9.0.${i}`), mac);
    const probe = facts.addressesInUse.bind(facts);
    let delayMs: (windowMs: number) => number = () => 0;
    const windows: number[] = [];
    facts.addressesInUse = (link, query) => {
      windows.push(query.windowMs);
      clock.pass(delayMs(query.windowMs));
      return probe(link, query);
    };
    const rows: readonly (readonly [typeof delayMs, first: number, last: number])[] = [
      [() => 0, 200, 200],
      [(windowMs) => windowMs, 200, 33],
      [() => 1000, 200, 33],
    ];
    for (const [delay, first, last] of rows) {
      delayMs = delay;
      windows.length = 0;
      const sandbox = await controller.createSandbox("c1", { endpoints: [{ network }] });
      const [endpoint] = sandbox.endpoints();
      assert.equal((await endpoint?.info())?.ipv4Address, "10.9.0.41/24");
      assert.equal(windows.length, 4);
      assert.deepEqual([windows[0], windows[3]], [first, last]);
      assert.ok(delay(1) > 1 || windows.reduce((sum, one) => sum + delay(one), 0) <= 300, windows.join());
      await sandbox.delete();
      await world.settle();
    }
  }));
