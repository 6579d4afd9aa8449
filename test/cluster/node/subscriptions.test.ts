// A node receives only the records of networks it participates in and of tasks it runs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { subscriptionTable } from "../../../src/cluster/manager/addresses.ts";
import { RecordChanges } from "../../../src/cluster/protocol.ts";
import { Services } from "../../../src/services/index.ts";
import { front, ServiceScene } from "./service-scene.ts";

const foldersOn = (scene: ServiceScene, number: number) =>
  new Set(
    scene
      .host(number)
      .node.records.entries()
      .map(({ key }) => key.slice(0, key.indexOf("/"))),
  );
const ofTasks = ["tasks", "task-templates"];
const ofNetworks = ["assigned", "backends"];

test("a node outside a network receives its addresses and backends only after inspecting it", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Replicas: 2, Constraints: ["node.hostname==host2"] });
  const has = (number: number) =>
    [...ofTasks, ...ofNetworks].filter((folder) => foldersOn(scene, number).has(folder));
  assert.deepEqual([has(2), has(3)], [[...ofTasks, ...ofNetworks], []]);

  const { id } = scene.manager.networks()[0] ?? assert.fail();
  const endpoints = await scene.cluster.during(scene.host(3).node.networks.endpoints(id));
  assert.deepEqual([endpoints.filter(({ backend }) => backend).length, has(3)], [2, ofNetworks]);
  assert.equal(scene.host(3).node.droppedEntries, 0);

  await scene.cluster.during(Services.of(scene.manager).remove("web"));
  await scene.pass(10);
  await scene.cluster.during(scene.host(1).node.networks.remove(id));
  await scene.pass(1);
  assert.deepEqual([has(2), has(3), subscriptionTable.list(scene.manager.store)], [[], [], []]);
});

test("a node can subscribe only to networks", async () => {
  const scene = await ServiceScene.create(2);
  await scene.serve("web", { Constraints: ["node.hostname==host1"] });
  const {
    spec: { template },
  } = Services.of(scene.manager).tasks()[0] ?? assert.fail();
  await assert.rejects(scene.cluster.during(scene.manager.subscribe(scene.idOf(2), template)), {
    code: "NETWORK_NOT_FOUND",
  });
});

test("a node receives only changed records after reconnecting", async () => {
  const scene = await ServiceScene.create();
  const { cluster } = scene;
  await scene.serve("web", { Replicas: 3 });
  const firsts: string[][] = [];
  cluster.exchanges.subscribe(({ caller, operation, answer }) => {
    if (caller !== scene.host(3) || operation !== "POST /v1/records") return;
    const { Complete, Records } = RecordChanges.parse(answer);
    if (Complete) firsts.push(Object.keys(Records));
  });
  const before = scene.host(3).node.records.entries().length;
  scene.host(3).node.managers.reconnect();
  const { id } = await cluster.during(scene.manager.createNetwork({ ...front, name: "back" }));
  await scene.pass(3);
  assert.deepEqual(firsts, [[`overlays/${id}`]]);
  assert.equal(scene.host(3).node.records.entries().length, before + 1);
});

test("a node outside a network cannot list its endpoints while the manager is down", async () => {
  const scene = await ServiceScene.create();
  await scene.serve("web", { Replicas: 2, Constraints: ["node.hostname==host2"] });
  const { id } = scene.manager.networks()[0] ?? assert.fail();
  await scene.host(1).kill();
  await scene.pass(2);
  const endpointsOn = (number: number) =>
    scene.cluster.during(scene.host(number).node.networks.endpoints(id));
  await assert.rejects(endpointsOn(3), { code: "MANAGER_UNREACHABLE" });
  assert.equal((await endpointsOn(2)).length, 2);
});
