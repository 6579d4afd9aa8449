import assert from "node:assert/strict";
import { test } from "node:test";
import { hasEnded, taskTable, templateTable, virtualTable } from "../../../src/services/model/records.ts";
import { worldOf } from "./service-world.ts";

test("running tasks keep their service VIP while a network change is rolled back", async () => {
  const world = await worldOf(1);
  const { store } = world;
  const createNetwork = (name: string) => {
    const request = { name, ipv6: false, internal: false, subnets: [], options: {}, labels: {} };
    return store.transact((transaction) => world.parts.createNetwork(transaction, request));
  };
  const containerOn = (Network: string) => ({ Command: { Args: ["serve"] }, Networks: [{ Network }] });
  const good = await createNetwork("good");
  await createNetwork("bad");
  world.fault = ({ container }) => (container.Networks[0]?.Network === "bad" ? "crashed" : undefined);
  await world.put({ Container: containerOn("good"), Update: { FailureAction: "rollback" } });
  await world.run(1000);

  const tasksWithoutVip = new Set<string>();
  store.watch("", () => {
    for (const task of taskTable.list(store).filter((one) => !hasEnded(one)))
      for (const network of templateTable.get(store, task.spec.template)?.networks ?? [])
        if (!virtualTable.has(store, `${task.service}/${network}`)) tasksWithoutVip.add(task.name);
  });
  await world.put({ Container: containerOn("bad") });
  await world.run(30_000);

  assert.equal(world.services.find("web").update?.state, "rolled-back");
  assert.deepEqual([...tasksWithoutVip], []);
  assert.deepEqual(
    virtualTable.list(store).map(({ network }) => network),
    [good.id],
  );
});

test("a service keeps its VIP when a task restarts during a paused update", async () => {
  const world = await worldOf(1);
  await world.put({ Container: { Command: { Image: "app:1" } } });
  await world.run(1000);
  const before = virtualTable.list(world.store);
  await world.put({ Container: { Command: { Image: "app:typo" }, NetworkMode: "host" } });
  await world.run(3000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.run(10_000);
  assert.deepEqual([world.running.length, virtualTable.list(world.store)], [1, before]);
});
