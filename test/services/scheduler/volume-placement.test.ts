import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeRecord } from "../../../src/cluster/index.ts";
import { type Claim, volumeBindingTable } from "../../../src/services/model/storage.ts";
import { WorkQueue } from "../../../src/services/scheduler/work-queue.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";
import { nfs, nodeAt, placementOf, problemsOf, specWith, volume } from "../manager/stateful-world.ts";

const disruptions: Readonly<Record<string, (world: ServiceWorld) => Promise<unknown>>> = {
  "an update": (world) => world.put({ ForceUpdate: 1 }),
  "a crash": (world) => Promise.all(world.running.map((task) => world.fail(task))),
  "scaling to zero": async (world) => {
    const { Replicas } = world.services.find("web").spec;
    await world.put({ Replicas: 0 });
    await world.run(2000);
    await world.put({ Replicas });
  },
  "removing and redeploying": async (world) => {
    const { spec } = world.services.find("web");
    await world.services.remove("web");
    await world.run(2000);
    await world.services.create(spec);
  },
  "a drain": async (world) => {
    await world.changeNode(nodeAt(world, 2), { availability: "drain" });
    await world.run(5000);
    assert.equal(placementOf(world), "");
    assert.match(problemsOf(world), /is on node host2, which is set to drain.*weft node activate host2/);
    await world.changeNode(nodeAt(world, 2), { availability: "active" });
  },
  "a partition": async (world) => {
    world.silent.add(nodeAt(world, 2).id);
    await world.run(5000);
    assert.match(problemsOf(world), /is on node host2, which is down.*weft volume release --node host2 data/);
    world.silent.clear();
  },
};

for (const [what, disrupt] of Object.entries(disruptions))
  test(`keeps replicas on the node that has their volume after ${what}`, async () => {
    for (const [name, Replicas] of [
      ["data", 1],
      ["data", 2],
      ["data{{.Task.Slot}}", 2],
      ["data{{.Node.Hostname}}", 1],
    ] as const) {
      const world = await worldOf(2);
      await world.changeNode(nodeAt(world, 1), { availability: "pause" });
      await world.services.create(specWith("web", [volume(name)], { Replicas }));
      await world.run(2000);
      await world.changeNode(nodeAt(world, 1), { availability: "active" }); // now the scheduler's first choice
      await disrupt(world);
      await world.run(20_000);
      assert.equal(placementOf(world), Replicas === 1 ? "web.1@2" : "web.1@2 web.2@2", name);
    }
  });

test("retries a stranded task by the cause of its wait, however the message is worded", async (t) => {
  const world = await worldOf(1);
  await world.services.create(specWith("web", [volume()]));
  await world.run(2000);
  const track = t.mock.method(WorkQueue.prototype, "track");
  const after = async (fields: Partial<NodeRecord>) => {
    await world.changeNode(nodeAt(world, 1), fields);
    await world.run(5000);
    const slots = track.mock.calls.map(({ arguments: [slot] }) => slot);
    return { message: problemsOf(world), key: slots.findLast(({ key }) => key === 1)?.waitsFor };
  };
  const drained = await after({ availability: "drain" });
  const renamed = await after({ hostname: "renamed" });
  assert.notEqual(renamed.message, drained.message);
  assert.equal(renamed.key, drained.key);

  world.silent.add(nodeAt(world, 1).id);
  assert.notEqual((await after({})).key, drained.key);
});

test("pins a writable local volume to the node where a replica first starts", async () => {
  for (const [mount, fields, fault, count] of [
    [volume(), {}, undefined, 1],
    [volume(), {}, "no such program", 0],
    [volume(), { Mode: "global" }, undefined, 0],
    [volume("data", { ReadOnly: true }), {}, undefined, 0],
    [volume("data", { Volume: { Options: { type: "tmpfs", device: "tmpfs" } } }), {}, undefined, 0],
    [volume("data{{.Task.ID}}"), {}, undefined, 0],
    [nfs, {}, undefined, 0],
  ] as const) {
    const world = await worldOf(1);
    world.fault = () => fault;
    world.faultState = "rejected";
    await world.services.create(specWith("web", [mount], fields));
    await world.run(3000);
    assert.equal(volumeBindingTable.list(world.store).length, count, JSON.stringify([mount, fields, fault]));
  }
});

test("a volume stays pinned to its node when a replacement task fails to start", async () => {
  const world = await worldOf(2);
  await world.services.create(specWith("web", [volume()]));
  await world.run(2000);
  world.fault = () => "no such program";
  world.faultState = "rejected";
  await world.put({ ForceUpdate: 1 });
  await world.run(20_000);
  assert.deepEqual(
    volumeBindingTable.list(world.store).map(({ node }) => node.hostname),
    ["host1"],
  );
});

const on = (number: number) => ({ Constraints: [`node.hostname==host${number}`] });
const [a, b, readsA] = [volume("a"), volume("b"), volume("a", { ReadOnly: true })];
type Copies = Readonly<Record<string, Readonly<Record<number, Claim["content"]>>>>;

/** Each case is [services in the stack, existing volumes per node, expected placement or error]. */
const deployments: Readonly<
  Record<string, readonly [ReturnType<typeof specWith>[], Copies, string | RegExp]>
> = {
  "services that share a volume": [[specWith("x", [a]), specWith("y", [a])], {}, "x.1@1 y.1@1"],
  "a chain of shared volumes": [
    [specWith("x", [a]), specWith("y", [b], on(3)), specWith("z", [a, b])],
    {},
    "x.1@3 y.1@3 z.1@3",
  ],
  "a chain with existing data": [
    [specWith("x", [a]), specWith("z", [a, b])],
    { b: { 2: "data" } },
    "x.1@2 z.1@2",
  ],
  "replicated readers": [
    [specWith("x", [readsA], { Replicas: 2 }), specWith("y", [a])],
    {},
    "x.1@1 x.2@1 y.1@1",
  ],
  "a volume shared by services on different nodes": [
    [specWith("x", [a], on(2)), specWith("y", [a], on(3))],
    {},
    "x.1@2 y.1@3",
  ],
  "one existing copy": [[specWith("x", [a])], { a: { 3: "data" } }, "x.1@3"],
  "an empty copy": [[specWith("x", [a])], { a: { 3: "empty" } }, "x.1@3"],
  "one populated and one empty copy": [[specWith("x", [a])], { a: { 2: "empty", 3: "data" } }, "x.1@3"],
  "two copies": [
    [specWith("x", [a])],
    { a: { 2: "data", 3: "data" } },
    /volume a is on host2, host3, and the copies may differ/,
  ],
  "two copies and a constraint": [[specWith("x", [a], on(3))], { a: { 2: "data", 3: "data" } }, "x.1@3"],
  "two copies and a read-only mount": [[specWith("x", [readsA])], { a: { 2: "data", 3: "data" } }, "x.1@2"],
  "two copies and two replicas": [
    [specWith("x", [a], { Replicas: 2 })],
    { a: { 2: "data", 3: "data" } },
    "x.1@2 x.2@3",
  ],
  "a network volume on some nodes": [[specWith("x", [a])], { a: { 2: "network", 3: "network" } }, "x.1@2"],
  "both local data and a network volume": [
    [specWith("x", [a])],
    { a: { 2: "network", 3: "data" } },
    /the copies may differ/,
  ],
  "an unresponsive node": [[specWith("x", [a])], { a: { 2: "unknown" } }, /cannot check whether node host2/],
  "an unresponsive node that is excluded": [[specWith("x", [a], on(3))], { a: { 2: "unknown" } }, "x.1@3"],
  "a copy on an excluded node": [
    [specWith("x", [a], on(2))],
    { a: { 3: "data" } },
    /leave behind volume a on host3/,
  ],
  "volumes on different nodes": [
    [specWith("x", [a, b])],
    { a: { 2: "data" }, b: { 3: "data" } },
    /no node has all volumes of x/,
  ],
};

for (const [what, [services, copies, expected]] of Object.entries(deployments))
  test(`takes volume locations into account on the first deployment with ${what}`, async () => {
    for (const ordered of [services, services.toReversed()]) {
      const world = await worldOf(3);
      const claims = new Map(
        Object.entries(copies).map(([name, nodes]) => [
          name,
          Object.entries(nodes).map(([number, content]) => ({
            node: nodeAt(world, Number(number)).id,
            content,
          })),
        ]),
      );
      const deploy = world.services.deploy(
        { name: "app", networks: [], services: ordered, prune: false },
        { claims, responses: [] },
      );
      await (typeof expected === "string" ? deploy : assert.rejects(deploy, expected));
      await world.run(2000);
      assert.equal(placementOf(world), typeof expected === "string" ? expected : "");
    }
  });

test("rejects a placement constraint that would separate a service from its volume", async () => {
  const world = await worldOf(2);
  await world.services.create(specWith("web", [a]));
  await world.run(2000);
  await assert.rejects(world.put(on(2)), { code: "VOLUME_CONFLICT" });
  await world.services.remove("web");
  await assert.rejects(world.services.create(specWith("web", [a], on(2))), { code: "VOLUME_CONFLICT" });
  await world.services.create(specWith("renamed", [a]), [], {
    claims: new Map([["a", [{ node: nodeAt(world, 2).id, content: "data" }]]]),
    responses: [],
  });
  await world.run(3000);
  assert.equal(placementOf(world), "renamed.1@1");
});

test("renaming a stack service that writes to a volume requires --prune", async () => {
  for (const mount of [a, nfs]) {
    const { services } = await worldOf(1);
    const deploy = (names: string[], prune = false) =>
      services.deploy({
        name: "app",
        networks: [],
        services: names.map((name) => specWith(name, [mount])),
        prune,
      });
    await deploy(["db"]);
    await assert.rejects(
      deploy(["postgres"]),
      /service db is writing.*no longer in the Compose file.*--prune/,
    );
    await deploy(["postgres"], true);
    await deploy(["postgres", "backup"]);
    await deploy(["postgres"]);
  }
});
