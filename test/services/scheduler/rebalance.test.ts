import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpecInput } from "../../../src/api/index.ts";
import type { NodeRecord } from "../../../src/cluster/index.ts";
import { hasEnded } from "../../../src/services/model/records.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";
import { directory, nfs, nodeAt, placementOf, specWith, volume } from "../manager/stateful-world.ts";

const server = { Ports: [{ Target: 80 }] };
const startFirst = { Update: { Order: "start-first" } } as const;

/** Runs `web` on one node, and then adds empty nodes. */
async function crowded(fields: Partial<ServiceSpecInput>, added: readonly Partial<NodeRecord>[] = [{}, {}]) {
  const world = await worldOf(1);
  await world.put({ Replicas: 3, ...server, ...fields });
  await world.run(10_000);
  for (const node of added) await world.addNode(node);
  await world.run(10_000);
  return world;
}

const countsOf = ({ nodes, running }: ServiceWorld) =>
  nodes.map(({ id }) => running.filter(({ node }) => node === id).length);

/** Runs the rebalance to its end, and returns its moves. */
async function finish(world: ServiceWorld): Promise<readonly string[]> {
  await world.run(60_000);
  const { Replicas, Done } = world.services.rebalanceProgress();
  assert.ok(Done);
  return Replicas.map(({ State, Message }) => `${State} ${Message}`);
}

async function rebalance(world: ServiceWorld): Promise<readonly string[]> {
  await world.services.rebalance();
  return finish(world);
}

test("spreads a crowded server only on request, and then has nothing left to do", async () => {
  const world = await crowded({});
  const crowding = () => world.services.status()[0]?.crowding;
  assert.deepEqual([countsOf(world), crowding()], [[3, 0, 0], { node: "host1", rebalanceTo: "host2" }]);
  assert.deepEqual(await rebalance(world), ["moved from host1 to host2", "moved from host1 to host3"]);
  assert.deepEqual([countsOf(world), crowding()], [[1, 1, 1], undefined]);
  assert.deepEqual(await rebalance(world), []);
});

for (const [when, disturb] of Object.entries({
  "with one leader": () => {},
  "while the leader keeps changing": (world: ServiceWorld) => world.electLeader(),
}))
  test(`moves one replica in the cluster at a time, start-first, ${when}`, async () => {
    const world = await worldOf(1);
    for (const name of ["a", "b"])
      await world.services.create(specWith(name, [], { ...server, Replicas: 3, Update: { Monitor: 0 } }));
    await world.run(2000);
    for (const _ of [2, 3]) await world.addNode();
    world.onStep = () => {
      assert.ok(world.services.tasks().filter((task) => !hasEnded(task)).length <= 7);
      assert.ok(world.running.filter(({ spec }) => spec.desiredState === "running").length >= 6);
      disturb(world);
    };
    assert.equal((await rebalance(world)).length, 4);
    assert.deepEqual(countsOf(world), [2, 2, 2]);
  });

test("a second request takes over the move in progress", async () => {
  const world = await crowded({});
  await world.services.rebalance();
  await world.decide();
  await world.services.rebalance();
  await world.decide();
  assert.equal(world.services.tasks().length, 4);
  assert.deepEqual(await finish(world), ["moved from host1 to host2", "moved from host1 to host3"]);
});

test("evens out the nodes' task counts with single replicas", async () => {
  const world = await worldOf(1);
  for (const name of ["a", "b", "c"]) await world.services.create(specWith(name, [], server));
  await world.run(2000);
  await world.addNode();
  assert.deepEqual(await rebalance(world), ["moved from host1 to host2"]);
});

const mounting = (mount: object) => ({
  ...startFirst,
  Container: specWith("web", [mount]).Container,
  AllowMultipleWriters: true,
});
for (const [what, fields] of Object.entries<Partial<ServiceSpecInput>>({
  "a worker": { Ports: [] },
  "a worker that updates start-first": { Ports: [], ...startFirst },
  "a server that updates stop-first": { Update: { Order: "stop-first" } },
  "a job": { Ports: [], Mode: "replicated-job" },
  "a server with a local volume": { ...mounting(volume()), Replicas: 1 },
  "a server with a read-only local volume": mounting(volume("data", { ReadOnly: true })),
  "a server with a network volume": mounting(nfs),
  "a server with a host directory": mounting(directory),
}))
  test(`never moves ${what}`, async () => {
    const world = await crowded(fields);
    const before = placementOf(world);
    assert.notEqual(before, "");
    assert.equal(world.services.status()[0]?.crowding?.rebalanceTo, undefined);
    assert.deepEqual([await rebalance(world), placementOf(world)], [[], before]);
  });

test("doesn't warn about replicas that a restart would keep with their host directory", async () => {
  const world = await crowded(mounting(directory));
  await world.services.restart("web");
  await world.run(60_000);
  assert.deepEqual([countsOf(world), world.services.status()[0]?.crowding], [[3, 0, 0], undefined]);
});

test("skips nodes that are paused, down, excluded by a constraint or out of memory", async () => {
  const machine = { architecture: "amd64", cpus: 1, memory: 2 ** 20 };
  const world = await crowded({ Constraints: ["node.labels.ssd!=no"], Reservations: { Memory: 2 ** 30 } }, [
    { availability: "pause" },
    {},
    { labels: { ssd: "no" } },
    { machine },
    {},
  ]);
  world.silent.add(nodeAt(world, 3).id);
  assert.deepEqual(await rebalance(world), ["moved from host1 to host6"]);
});

test("spreads over placement preferences before nodes", async () => {
  const world = await crowded({ Replicas: 6, SpreadOver: ["node.labels.zone"] }, [
    {},
    {},
    { labels: { zone: "b" } },
  ]);
  await rebalance(world);
  assert.deepEqual(countsOf(world), [1, 1, 1, 3]);
});

for (const [what, breakTarget, reason] of [
  ["crashes", (world) => (world.fault = () => "exited with code 1"), /failed: exited with code 1$/],
  ["never listens", (world) => (world.listenFault = () => "not listening"), /failed: not listening$/],
  ["loses its node", (world) => world.silent.add(nodeAt(world, 2).id), /node host2 is down/],
  [
    "has its node drained",
    (world) => world.changeNode(nodeAt(world, 2), { availability: "drain" }),
    /host2 became unavailable$/,
  ],
] satisfies [string, (world: ServiceWorld) => unknown, RegExp][])
  test(`keeps the old task and gives up on the service if the new task ${what}`, async () => {
    const world = await crowded({});
    const before = world.running.map(({ id }) => id);
    await world.services.rebalance();
    await world.decide();
    await breakTarget(world);
    const [move = "", ...others] = await finish(world);
    assert.match(move, /^failed did not move/);
    assert.match(move, reason);
    assert.deepEqual([others, world.running.map(({ id }) => id)], [[], before]);
    assert.deepEqual([world.services.tasks().length, world.services.status()[0]?.problems], [4, []]);
  });

for (const [what, change] of Object.entries({
  removed: (world: ServiceWorld) => world.services.remove("web"),
  "scaled to zero": ({ services }: ServiceWorld) => {
    const { spec, version } = services.find("web");
    return services.update("web", { ...spec, Replicas: 0 }, version);
  },
  restarted: (world: ServiceWorld) => world.services.restart("web"),
}))
  test(`continues with the next service if one is ${what} during a move`, async () => {
    const world = await worldOf(1);
    await world.put({ ...server, Replicas: 3 });
    await world.services.create(specWith("api", [], { ...server, Replicas: 2 }));
    await world.run(2000);
    await world.addNode();
    await world.services.rebalance();
    await world.decide();
    await change(world);
    assert.deepEqual(
      (await finish(world)).map((move) => move.split(" ")[0]),
      ["failed", "moved"],
    );
  });
