import assert from "node:assert/strict";
import { test } from "node:test";
import { allocationTable, draftTable } from "../../../src/cluster/plugins/records.ts";
import { WeftError } from "../../../src/core/index.ts";
import { virtualTable } from "../../../src/services/records.ts";
import type { ServiceScene } from "../node/service-scene.ts";
import { Company, create, remove, unreachable, withDriver } from "./company.ts";

/** Returns the links that a host created for its peers' table entries. */
function entriesOn(scene: ServiceScene, number: number): readonly string[] {
  return scene
    .host(number)
    .kernel.all()
    .flatMap(({ object }) =>
      object.kind === "link" && object.name.startsWith("to-") ? `${object.name} ${object.alias}` : [],
    )
    .sort();
}

test("the leader allocates a plugin network once, and all nodes get its options, gateway and DNS names", async () => {
  const company = new Company();
  const scene = await company.scene(3, 2);
  const subnets = [{ subnet: "10.9.0.0/24", auxAddresses: { router: "10.9.0.1" } }];
  const id = await create(scene, { ...withDriver, options: { encrypted: "its own way" }, subnets }, 2);
  assert.deepEqual(company.calls, ["host1 allocateNetwork wide"]);
  const { scope, options, pools, answer } = scene.host(3).controller.network("wide").info();
  assert.deepEqual(
    [scope, options, pools[0]?.gateway, pools[0]?.auxAddresses, answer],
    [
      "global",
      { encrypted: "its own way", number: "1" },
      "10.9.0.2/24",
      { router: "10.9.0.1/24" },
      { hosts: 3 },
    ],
  );
  assert.deepEqual(
    [await scene.run(2, "a", "wide"), await scene.run(3, "b", "wide")],
    ["10.9.0.3", "10.9.0.7"],
  );
  await scene.pass(1);
  assert.deepEqual(
    scene
      .host(3)
      .controller.remotes(id)
      .flatMap(({ names }) => names.slice(0, 1)),
    ["a"],
  );
  await scene.serve("web", {
    Container: { Command: { Args: ["serve"] }, Networks: [{ Network: "wide" }] },
    Replicas: 0,
  });
  assert.equal(virtualTable.list(scene.manager.store)[0]?.vips.length, 1);
});

test("a new leader replays existing networks to the driver before allocating, and frees removed ones", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const id = await create(scene, withDriver);
  await scene.host(1).kill();
  await scene.cluster.during(scene.host(1).start());
  await scene.pass(1);
  for (const name of ["second", "third"]) await create(scene, { ...withDriver, name });
  assert.deepEqual(
    company.calls.map((call) => call.split(" ")[2]),
    ["wide", "wide", "second", "third"],
  );
  assert.deepEqual(
    [company.networks.get(id), scene.host(1).controller.network("third").info().options],
    [{ number: "1" }, { number: "3" }],
  );
  await remove(scene, id);
  assert.equal(company.networks.size, 2);

  company.beforeAnswer = (method) => {
    if (method === "allocateNetwork") throw new WeftError("INVALID_DRIVER_RESPONSE", "no more");
  };
  await assert.rejects(create(scene, withDriver), { message: "no more" });
  await scene.pass(1);
  assert.deepEqual([company.networks.size, scene.host(1).failingJobs()], [2, []]);
});

test("driver table entries propagate, survive a restart, and are removed with the last endpoint", async () => {
  const scene = await new Company().scene(3);
  const id = await create(scene, withDriver);
  for (const [number, name] of [
    [1, "a"],
    [2, "b"],
    [2, "c"],
  ] as const)
    await scene.run(number, name, "wide");
  const entries = () => [1, 2, 3].map((number) => entriesOn(scene, number));
  const both = [["to-host2 192.0.2.2"], ["to-host1 192.0.2.1"], []];
  await scene.pass(1);
  assert.deepEqual(entries(), both);
  await scene.host(2).stop();
  await scene.cluster.during(scene.host(2).start());
  await scene.cluster.during(scene.host(2).controller.sandbox("b").delete());
  await scene.pass(6);
  assert.deepEqual(entries(), both);

  const tooLong = scene.run(3, "too-long", "wide");
  await assert.rejects(tooLong, { message: /an entry of the driver's table is too long/ });
  await scene.cluster.during(scene.host(2).controller.sandbox("c").delete());
  await scene.pass(1);
  assert.deepEqual(entries(), [[], [], []]);
  assert.deepEqual(
    [2, 3].map((number) => [
      scene.host(number).node.overlay.isOnAnyNetwork,
      scene.host(number).controller.remotes(id),
    ]),
    [
      [false, []],
      [false, []],
    ],
  );
});

test("does not create a network twice when creation races with the next node update", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const { node } = scene.host(1);
  for (let turns = 0; turns < 12; turns++) {
    company.onCreation = async () => {
      void node.networks.catchUp();
      for (let turn = 0; turn < turns * 8; turn++) await Promise.resolve();
    };
    await create(scene, { ...withDriver, name: `wide${turns}` });
  }
  assert.deepEqual(
    scene.cluster.log.filter((line) => line.includes("already exists")),
    [],
  );
});

test("reallocates a network freed concurrently by another leader, and rejects oversized options", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  company.beforeAnswer = () => {
    company.beforeAnswer = () => {};
    return scene.manager.store.transact((transaction) => {
      for (const one of allocationTable.list(transaction))
        allocationTable.put(transaction, one.network, { ...one, isReturning: true });
    });
  };
  await create(scene, withDriver);
  assert.deepEqual(company.calls, [
    "host1 allocateNetwork wide",
    "host1 freeNetwork",
    "host1 allocateNetwork wide",
  ]);
  const huge = { ...withDriver, name: "huge", options: { number: "1".repeat(20_000) } };
  await assert.rejects(create(scene, huge), { message: /options that are no texts, or too long/ });
});

test("after a driver crash, frees the network whose response was lost and replays the others", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const id = await create(scene, withDriver);
  company.beforeAnswer = () => {
    company.beforeAnswer = () => {};
    throw unreachable();
  };
  await assert.rejects(create(scene, { ...withDriver, name: "lost" }), { code: "PLUGIN_UNREACHABLE" });
  await scene.pass(5);
  assert.deepEqual([...company.networks.keys()], [id]);
  await create(scene, { ...withDriver, name: "next" });
  assert.deepEqual(company.calls.slice(-2), ["host1 allocateNetwork wide", "host1 allocateNetwork next"]);
});

test("frees a network whose draft fails or is deleted during allocation", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const failure = { code: "INVALID_DRIVER_RESPONSE", message: "another leader was refused" } as const;
  for (const end of ["fails", "ends"]) {
    company.beforeAnswer = () => {
      company.beforeAnswer = () => {};
      return scene.manager.store.transact((transaction) => {
        for (const draft of draftTable.list(transaction))
          if (end === "ends") draftTable.delete(transaction, draft.network.id);
          else draftTable.put(transaction, draft.network.id, { ...draft, failure });
      });
    };
    await assert.rejects(create(scene, withDriver), end);
    await scene.pass(5);
    const names = scene.manager.networks().map(({ name }) => name);
    assert.deepEqual([company.networks.size, names], [0, ["front"]], end);
  }
});
