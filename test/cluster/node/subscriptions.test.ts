// A node receives only the records of networks it participates in and of tasks it runs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RecordChanges } from "../../../src/cluster/protocol.ts";
import { subscriptionTable } from "../../../src/cluster/records/addresses.ts";
import { Services } from "../../../src/services/index.ts";
import { front, ServiceFixture } from "../simulation/service-fixture.ts";

const tablesOn = (fixture: ServiceFixture, number: number) =>
  new Set(
    fixture
      .host(number)
      .node.records.entries()
      .map(({ key }) => key.slice(0, key.indexOf("/"))),
  );
const taskTables = ["tasks", "task-templates"];
const networkTables = ["assigned", "backends"];

test("a node fetches the state of a network it does not use only on demand", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Replicas: 2, Constraints: ["node.hostname==host2"] });
  const has = (number: number) =>
    [...taskTables, ...networkTables].filter((dir) => tablesOn(fixture, number).has(dir));
  assert.deepEqual([has(2), has(3)], [[...taskTables, ...networkTables], []]);

  const { id } = fixture.manager.networks()[0] ?? assert.fail();
  const endpoints = await fixture.cluster.during(fixture.host(3).node.networks.endpoints(id));
  assert.deepEqual([endpoints.filter(({ backend }) => backend).length, has(3)], [2, networkTables]);
  assert.equal(fixture.host(3).node.droppedEntries, 0);

  await fixture.cluster.during(Services.of(fixture.manager).remove("web"));
  await fixture.pass(10);
  await fixture.cluster.during(fixture.host(1).node.networks.remove(id));
  await fixture.pass(1);
  assert.deepEqual([has(2), has(3), subscriptionTable.list(fixture.manager.store)], [[], [], []]);
});

test("rejects a subscription to updates for a nonexistent network", async () => {
  const fixture = await ServiceFixture.create(2);
  await fixture.serve("web", { Constraints: ["node.hostname==host1"] });
  const {
    spec: { template },
  } = Services.of(fixture.manager).tasks()[0] ?? assert.fail();
  await assert.rejects(fixture.cluster.during(fixture.manager.subscribe(fixture.idOf(2), template)), {
    code: "NETWORK_NOT_FOUND",
  });
});

test("a reconnecting node gets incremental updates instead of the full cluster state", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster } = fixture;
  await fixture.serve("web", { Replicas: 3 });
  const fullSyncs: string[][] = [];
  cluster.exchanges.subscribe(({ caller, operation, response }) => {
    if (caller !== fixture.host(3) || operation !== "records") return;
    const { Complete, Records } = RecordChanges.parse(response);
    if (Complete) fullSyncs.push(Object.keys(Records));
  });
  const before = fixture.host(3).node.records.entries().length;
  fixture.host(3).node.managers.reconnect();
  const { id } = await cluster.during(fixture.manager.createNetwork({ ...front, name: "back" }));
  await fixture.pass(3);
  assert.deepEqual(fullSyncs, [[`overlays/${id}`]]);
  assert.equal(fixture.host(3).node.records.entries().length, before + 1);
});

test("while the manager is down, a node cannot list the endpoints of a network it has not joined", async () => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", { Replicas: 2, Constraints: ["node.hostname==host2"] });
  const { id } = fixture.manager.networks()[0] ?? assert.fail();
  await fixture.host(1).kill();
  await fixture.pass(2);
  const endpointsOn = (number: number) =>
    fixture.cluster.during(fixture.host(number).node.networks.endpoints(id));
  await assert.rejects(endpointsOn(3), { code: "MANAGER_UNREACHABLE" });
  assert.equal((await endpointsOn(2)).length, 2);
});
