import assert from "node:assert/strict";
import { test } from "node:test";
import { allocationTable, draftTable } from "../../../src/cluster/records/plugin-records.ts";
import { WeftError } from "../../../src/core/index.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import type { ServiceFixture } from "../simulation/service-fixture.ts";
import { create, FakePlugin, remove, unreachable, withDriver } from "./fake-plugin.ts";

/** Returns the links that the fake driver created on a host, one for each peer on the network. */
function entriesOn(fixture: ServiceFixture, number: number): readonly string[] {
  return fixture
    .host(number)
    .kernel.all()
    .flatMap(({ object }) =>
      object.kind === "link" && object.name.startsWith("to-") ? `${object.name} ${object.alias}` : [],
    )
    .sort();
}

test("only the leader asks a driver plugin to allocate a new network", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(3, 2);
  const subnets = [{ subnet: "10.9.0.0/24", auxAddresses: { router: "10.9.0.1" } }];
  const id = await create(fixture, { ...withDriver, options: { encrypted: "its own way" }, subnets }, 2);
  assert.deepEqual(plugin.calls, ["host1 allocateNetwork wide"]);
  const { scope, options, pools, driverState } = fixture.host(3).controller.network("wide").info();
  assert.deepEqual(
    [scope, options, pools[0]?.gateway, pools[0]?.auxAddresses, driverState],
    [
      "global",
      { encrypted: "its own way", number: "1" },
      "10.9.0.2/24",
      { router: "10.9.0.1/24" },
      { hosts: 3 },
    ],
  );
  assert.deepEqual(
    [await fixture.run(2, "a", "wide"), await fixture.run(3, "b", "wide")],
    ["10.9.0.3", "10.9.0.7"],
  );
  await fixture.pass(1);
  assert.deepEqual(
    fixture
      .host(3)
      .controller.remotes(id)
      .flatMap(({ names }) => names.slice(0, 1)),
    ["a"],
  );
  await fixture.serve("web", {
    Container: { Command: { Args: ["serve"] }, Networks: [{ Network: "wide" }] },
    Replicas: 0,
  });
  assert.equal(virtualTable.list(fixture.manager.store)[0]?.vips.length, 1);
});

test("a new leader registers existing networks with the driver before allocating new ones", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const id = await create(fixture, withDriver);
  await fixture.host(1).kill();
  await fixture.cluster.during(fixture.host(1).start());
  await fixture.pass(1);
  for (const name of ["second", "third"]) await create(fixture, { ...withDriver, name });
  assert.deepEqual(
    plugin.calls.map((call) => call.split(" ")[2]),
    ["wide", "wide", "second", "third"],
  );
  assert.deepEqual(
    [plugin.networks.get(id), fixture.host(1).controller.network("third").info().options],
    [{ number: "1" }, { number: "3" }],
  );
  await remove(fixture, id);
  assert.equal(plugin.networks.size, 2);

  plugin.beforeReply = (method) => {
    if (method === "allocateNetwork") throw new WeftError("INVALID_DRIVER_RESPONSE", "no more");
  };
  await assert.rejects(create(fixture, withDriver), { message: "no more" });
  await fixture.pass(1);
  assert.deepEqual([plugin.networks.size, fixture.host(1).failingJobs()], [2, []]);
});

test("replicates a driver plugin's key-value data to the other nodes on the network", async () => {
  const fixture = await new FakePlugin().fixture(3);
  const id = await create(fixture, withDriver);
  for (const [number, name] of [
    [1, "a"],
    [2, "b"],
    [2, "c"],
  ] as const)
    await fixture.run(number, name, "wide");
  const entries = () => [1, 2, 3].map((number) => entriesOn(fixture, number));
  const both = [["to-host2 192.0.2.2"], ["to-host1 192.0.2.1"], []];
  await fixture.pass(1);
  assert.deepEqual(entries(), both);
  await fixture.host(2).stop();
  await fixture.cluster.during(fixture.host(2).start());
  await fixture.cluster.during(fixture.host(2).controller.sandbox("b").delete());
  await fixture.pass(6);
  assert.deepEqual(entries(), both);

  const tooLong = fixture.run(3, "too-long", "wide");
  await assert.rejects(tooLong, { message: /driver table entry is too long/ });
  await fixture.cluster.during(fixture.host(2).controller.sandbox("c").delete());
  await fixture.pass(1);
  assert.deepEqual(entries(), [[], [], []]);
  assert.deepEqual(
    [2, 3].map((number) => [
      fixture.host(number).node.overlay.isOnAnyNetwork,
      fixture.host(number).controller.remotes(id),
    ]),
    [
      [false, []],
      [false, []],
    ],
  );
});

test("a cluster state sync during network creation does not create the network twice", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const { node } = fixture.host(1);
  for (let turns = 0; turns < 12; turns++) {
    plugin.onCreation = async () => {
      void node.networks.catchUp();
      for (let turn = 0; turn < turns * 8; turn++) await Promise.resolve();
    };
    await create(fixture, { ...withDriver, name: `wide${turns}` });
  }
  assert.deepEqual(
    fixture.cluster.log.filter((line) => line.includes("already exists")),
    [],
  );
});

test("asks the driver to allocate a network again if another leader frees it mid-creation", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  plugin.beforeReply = () => {
    plugin.beforeReply = () => {};
    return fixture.manager.store.transact((transaction) => {
      for (const one of allocationTable.list(transaction))
        allocationTable.put(transaction, one.network, { ...one, isReleasing: true });
    });
  };
  await create(fixture, withDriver);
  assert.deepEqual(plugin.calls, [
    "host1 allocateNetwork wide",
    "host1 freeNetwork",
    "host1 allocateNetwork wide",
  ]);
  const huge = { ...withDriver, name: "huge", options: { number: "1".repeat(20_000) } };
  await assert.rejects(create(fixture, huge), { message: /options are too long or are not strings/ });
});

test("frees a network if the driver crashes before responding to the allocation request", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const id = await create(fixture, withDriver);
  plugin.beforeReply = () => {
    plugin.beforeReply = () => {};
    throw unreachable();
  };
  await assert.rejects(create(fixture, { ...withDriver, name: "lost" }), { code: "PLUGIN_UNREACHABLE" });
  await fixture.pass(5);
  assert.deepEqual([...plugin.networks.keys()], [id]);
  await create(fixture, { ...withDriver, name: "next" });
  assert.deepEqual(plugin.calls.slice(-2), ["host1 allocateNetwork wide", "host1 allocateNetwork next"]);
});

test("frees the driver's allocation if network creation fails or is canceled midway", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const failure = { code: "INVALID_DRIVER_RESPONSE", message: "another leader was refused" } as const;
  for (const end of ["fails", "ends"]) {
    plugin.beforeReply = () => {
      plugin.beforeReply = () => {};
      return fixture.manager.store.transact((transaction) => {
        for (const draft of draftTable.list(transaction))
          if (end === "ends") draftTable.delete(transaction, draft.network.id);
          else draftTable.put(transaction, draft.network.id, { ...draft, failure });
      });
    };
    await assert.rejects(create(fixture, withDriver), end);
    await fixture.pass(5);
    const names = fixture.manager.networks().map(({ name }) => name);
    assert.deepEqual([plugin.networks.size, names], [0, ["front"]], end);
  }
});
