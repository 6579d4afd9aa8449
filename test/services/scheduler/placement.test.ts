import assert from "node:assert/strict";
import { test } from "node:test";
import { shortId } from "../../../src/core/index.ts";
import { type ServiceWorld, worldOf } from "../manager/service-world.ts";

test("deprioritizes a node for ten minutes after a task fails to start there", async () => {
  for (const [laterMs, expected] of [
    [590_000, "host2"],
    [610_000, "host1"],
  ] as const) {
    const world = await worldOf(2);
    world.faultState = "rejected";
    world.fault = ({ node }) => (node === world.nodes[0]?.id ? "no such program" : undefined);
    await world.put({ Restart: { Delay: 0 } });
    await world.run(3000);
    world.fault = () => undefined;
    world.now += laterMs;
    await world.put({ Replicas: 2 });
    await world.run(1000);
    const second = world.running.find(({ slot }) => slot === 2);
    assert.equal(world.nodes.find(({ id }) => id === second?.node)?.hostname, expected);
  }
});

/** Returns the number of running tasks per node. */
const spreadOf = ({ nodes, running }: ServiceWorld) =>
  nodes.map(({ id }) => running.filter(({ node }) => node === id).length);

test("spreads tasks evenly after a temporary startup failure on all nodes", async () => {
  for (const nodes of [2, 3, 5])
    for (const Replicas of [2, 3, 7])
      for (const faultMs of [1000, 4000, 12_000]) {
        const world = await worldOf(nodes);
        world.faultState = "rejected";
        world.fault = () => "no such program";
        await world.put({ Replicas, Restart: { Delay: 2 } });
        await world.run(faultMs);
        world.fault = () => undefined;
        await world.run(12_000);
        const spread = spreadOf(world);
        const input = `${Replicas} tasks, ${faultMs} ms: ${spread}`;
        assert.equal(world.running.length, Replicas, input);
        assert.ok(Math.max(...spread) - Math.min(...spread) <= 1, input);
      }
});

test("schedules all replicas on one node if startup fails on every other node", async () => {
  for (const Replicas of [1, 4]) {
    const world = await worldOf(4);
    world.faultState = "rejected";
    world.fault = ({ node }) => (node === world.nodes[3]?.id ? undefined : "no such program");
    await world.put({ Replicas, Restart: { Delay: 0 } });
    await world.run(10_000);
    assert.deepEqual(spreadOf(world), [0, 0, 0, Replicas]);
  }
});

test("moves all replicas to the only node that recovers from a cluster-wide startup failure", async () => {
  for (const nodes of [2, 3, 4])
    for (const Replicas of [2, 4, 7]) {
      const world = await worldOf(nodes);
      world.faultState = "rejected";
      world.fault = () => "no such program";
      await world.put({ Replicas, Restart: { Delay: 1 } });
      await world.run(4000);
      world.fault = ({ node }) => (node === world.nodes[1]?.id ? undefined : "no such program");
      await world.run(400_000);
      assert.equal(spreadOf(world)[1], Replicas, `${Replicas} tasks on ${nodes} nodes`);
    }
});

test("keeps tasks evenly spread across start-first and stop-first updates", async () => {
  for (const Order of ["start-first", "stop-first"] as const)
    for (const [Replicas, Parallelism] of [
      [2, 1],
      [3, 1],
      [3, 2],
      [5, 0],
    ] as const) {
      const world = await worldOf(3);
      await world.put({ Replicas, Update: { Order, Parallelism, Monitor: 0 } });
      for (let ForceUpdate = 1; ForceUpdate <= 3; ForceUpdate++) {
        await world.run(20_000);
        const spread = spreadOf(world);
        assert.ok(
          Math.max(...spread) - Math.min(...spread) <= 1,
          `${Order}, ${Parallelism} at a time: ${spread}`,
        );
        await world.put({ ForceUpdate });
      }
    }
});

test("tries each node in turn when a task fails to start everywhere", async () => {
  const world = await worldOf(2);
  const tried: string[] = [];
  world.faultState = "rejected";
  world.fault = ({ node }) => String(tried.push(world.nodes.find(({ id }) => id === node)?.hostname ?? ""));
  await world.put({ Restart: { Delay: 0 } });
  await world.run(5000);
  assert.deepEqual(tried.slice(0, 4), ["host1", "host2", "host1", "host2"]);
});

test("ID placeholders in a hostname template expand to short IDs", async () => {
  for (const length of [12, 64]) {
    const world = await worldOf(2);
    const node = world.nodes[1]?.id ?? assert.fail();
    const Hostname = "{{.Service.Name}}-{{.Service.ID}}-{{.Task.ID}}-{{.Node.ID}}";
    const Constraints = [`node.id==${node.slice(0, length)}`];
    await world.put({ Constraints, Container: { Hostname, Command: { Args: ["httpd"] } } });
    await world.run(1000);
    const { service, id, container } = world.running[0] ?? assert.fail();
    assert.equal(container.Hostname, ["web", ...[service, id, node].map(shortId)].join("-"));
  }
});

test("rejects a hostname template that cannot expand to a valid hostname", async () => {
  const world = await worldOf(1);
  for (const Hostname of [
    `${"a".repeat(52)}-{{.Task.ID}}`,
    "{{.Task.Slot}}-",
    "a b",
    "{{.Task.Name}}..x",
    `${"a".repeat(62)}{{.Node.Hostname}}`,
  ])
    await assert.rejects(
      world.put({ Container: { Hostname, Command: { Args: ["httpd"] } } }),
      /invalid hostname/,
    );
});

test("expands Task.Slot to the node ID in a global service so that hostnames are unique", async () => {
  const world = await worldOf(2);
  await world.put({
    Mode: "global",
    Container: { Hostname: "es-{{.Task.Slot}}", Command: { Args: ["httpd"] } },
  });
  await world.run(1000);
  assert.deepEqual(
    world.running.map(({ container }) => container.Hostname).sort(),
    world.nodes.map(({ id }) => `es-${shortId(id)}`).sort(),
  );
});

test("spreads tasks over each level of placement preferences", async () => {
  const world = await worldOf(0);
  for (const rack of ["1", "1", "2"]) await world.addNode({ labels: { zone: "a", rack } });
  await world.addNode({ labels: { zone: "b", rack: "1" } });
  await world.addNode();
  await assert.rejects(world.put({ SpreadOver: ["zone"] }), /invalid placement preference "zone"/);
  await world.put({
    Replicas: 12,
    SpreadOver: ["node.labels.zone", "node.labels.rack"],
    Update: { Monitor: 0 },
  });
  for (const ForceUpdate of [0, 1]) {
    await world.put({ ForceUpdate });
    await world.run(30_000);
    assert.deepEqual(
      world.nodes.map(({ id }) => world.running.filter(({ node }) => node === id).length),
      [1, 1, 2, 4, 4],
    );
  }
});
