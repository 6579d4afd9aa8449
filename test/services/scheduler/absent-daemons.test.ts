import assert from "node:assert/strict";
import { test } from "node:test";
import { assignedTable } from "../../../src/cluster/records/addresses.ts";
import { nodeStatus } from "../../../src/cluster/records/node-status.ts";
import { DrainProgress } from "../../../src/services/manager/drain-progress.ts";
import { isServing, virtualTable } from "../../../src/services/model/records.ts";
import { worldOf } from "../manager/service-world.ts";
import { nodeAt } from "../manager/stateful-world.ts";

const published = { Ports: [{ Published: 80, Target: 80 }] };
const changed = { Container: { Command: { Args: ["new"] } } };

/** Runs `web` on the first of three nodes, and then gives the third a status. */
async function withThird(code, fields) {
  const world = await worldOf(3);
  await world.put(fields);
  await world.run(10_000);
  world.statuses.set(nodeAt(world, 3).id, nodeStatus(code));
  await world.run(500);
  const [old] = world.running;
  const isKept = () => world.services.tasks().some((task) => task.id === old.id && isServing(task));
  return { world, isKept, status: () => world.services.status()[0] };
}

for (const Order of ["start-first", "stop-first"])
  test(`a ${Order} update waits for a stopped daemon, fails if it stays away, and ends when it returns`, async () => {
    const { world, isKept, status } = await withThird("daemon-stopped", { ...published, Update: { Order } });
    await world.put(changed);
    await world.run(60_000);
    assert.match(status().waitingFor, /^node host3 is away \(daemon was stopped/);
    assert.deepEqual([isKept(), status().isSettled, status().problems], [true, false, []]);

    world.statuses.set(nodeAt(world, 3).id, nodeStatus("grace-expired"));
    await world.run(2000);
    assert.match(
      status()
        .problems.map(({ message }) => message)
        .join(),
      /^node host3 is down .* weft node rm --force host3$/,
    );
    assert.ok(isKept());

    world.statuses.clear();
    await world.run(10_000);
    assert.deepEqual([isKept(), status().update.state, status().problems], [false, "completed", []]);
  });

test("new tasks don't pile up while a daemon is away", async () => {
  const { world } = await withThird("daemon-exited", {
    ...published,
    Replicas: 6,
    Constraints: ["node.hostname==host1"],
  });
  await world.put(changed);
  await world.run(60_000);
  assert.equal(world.running.length, 7);
});

test("a rollback stops the new task, which the absent daemon never knew", async () => {
  const { world, isKept } = await withThird("daemon-stopped", published);
  await world.put(changed);
  await world.run(20_000);
  await world.services.rollBack("web");
  await world.run(5000);
  assert.ok(isKept() && world.running.every(({ container }) => container.Command.Args[0] === "httpd"));
});

test("a drain waits for a stopped daemon on another node, and says so", async () => {
  const { world, isKept } = await withThird("daemon-stopped", published);
  await world.changeNode(nodeAt(world, 1), { availability: "drain" });
  await world.run(20_000);
  const [{ State, Message }] = new DrainProgress(world.services, nodeAt(world, 1).id).read(
    world.now,
  ).Replicas;
  assert.deepEqual([isKept(), State, /node host3 is away/.test(Message)], [true, "moving", true]);
});

const labeled = { Labels: { "traefik.enable": "true" } };

for (const [what, code, fields, isAttached, waits] of [
  ["a host that is off", "host-unreachable", published, true, false],
  ["a crashed daemon", "daemon-crashed", published, false, true],
  ["a node on a server's network", "daemon-stopped", labeled, true, true],
  ["a node that can't reach the server", "daemon-stopped", labeled, false, false],
  ["a node on a worker's network", "daemon-stopped", {}, true, false],
])
  test(`an update ${waits ? "waits" : "doesn't wait"} for ${what}`, async () => {
    const { world, isKept } = await withThird(code, fields);
    const [{ network }, holder] = [virtualTable.list(world.store)[0], nodeAt(world, 3).id];
    const assigned = { network, holder, revision: 1, addresses: isAttached ? ["10.0.0.200"] : [] };
    await world.store.transact((one) => assignedTable.put(one, `${network}/${holder}/10.0.0.0/24`, assigned));
    await world.put(changed);
    await world.run(20_000);
    assert.equal(isKept(), waits);
  });

test("an update waits for the old task's own node", async () => {
  const { world, isKept, status } = await withThird("ready", published);
  world.statuses.set(nodeAt(world, 1).id, nodeStatus("daemon-stopped"));
  await world.put(changed);
  await world.run(20_000);
  assert.deepEqual([isKept(), /node host1 is away/.test(status().waitingFor)], [true, true]);
});
