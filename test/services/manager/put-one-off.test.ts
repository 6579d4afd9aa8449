import assert from "node:assert/strict";
import { test } from "node:test";
import { oneOffLabel, serviceLabel } from "../../../src/core/index.ts";
import { storageTable } from "../../../src/services/storage/record.ts";
import { worldOf } from "./service-world.ts";
import { placementOf, specWith, volume } from "./stateful-world.ts";

const db = specWith("db", [volume()], { Ports: [{ Target: 80 }] });
const stack = { name: "app", networks: [], services: [db], prune: true };

async function startOneOff() {
  const world = await worldOf(2);
  await world.services.deploy(stack);
  await world.run(2000);
  const job = await world.services.createOneOff("db", { Args: ["dump"], Env: [] });
  await world.run(2000);
  return { world, job };
}

test("a one-off has its service's data and policy label, but no ports or bindings", async () => {
  const { world, job } = await startOneOff();
  assert.equal(placementOf(world), "db.1@1 db.run@1");
  for (const { container } of world.running) assert.equal(container.Labels[serviceLabel], "db");
  assert.deepEqual(
    [
      job.spec.Ports,
      storageTable.list(world.store).flatMap(({ users }) => users).length,
      world.services.status().length,
    ],
    [[], 1, 1],
  );
});

test("only the one-off's container is labeled as one", async () => {
  const { world } = await startOneOff();
  const labeled = world.running.filter(({ container }) => container.Labels[oneOffLabel] === "true");
  assert.deepEqual(
    labeled.map(({ name }) => name.split(".")[1]),
    ["run"],
  );
});

test("a one-off does not take its service's hostname", async () => {
  const world = await worldOf(1);
  await world.services.deploy({
    ...stack,
    services: [{ ...db, Container: { ...db.Container, Hostname: "db" } }],
  });
  const job = await world.services.createOneOff("db", { Args: ["psql", "-h", "db"], Env: [] });
  assert.equal(job.spec.Container.Hostname, "");
});

test("a deploy neither prunes a one-off nor mistakes it for a renamed service", async () => {
  const { world, job } = await startOneOff();
  await world.services.deploy({
    ...stack,
    services: [db, specWith("worker", [volume()], {}, ["work"])],
    prune: false,
  });
  await world.services.deploy(stack);
  assert.ok(world.services.find(job.id));
});

test("removes a one-off that cannot start, even if nobody is waiting for it", async () => {
  const world = await worldOf(1);
  await world.services.deploy({ ...stack, services: [{ ...db, Constraints: ["node.hostname==none"] }] });
  await world.services.createOneOff("db", { Args: [], Env: [] });
  await world.run(70_000);
  assert.equal(world.services.all().length, 1);
});
