import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { NodeRpc } from "../../../src/cluster/index.ts";
import { serviceLogs } from "../../../src/services/manager/service-logs.ts";
import { Services } from "../../../src/services/manager/services.ts";
import type { TaskRecord } from "../../../src/services/model/records.ts";
import { collectAll } from "../../api/fake-service.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { worldOf } from "./service-world.ts";

test("drops log lines that a node sends for another node's or service's tasks", async () => {
  const world = await worldOf(2);
  await world.put({ Replicas: 2 });
  await world.services.create(
    ServiceSpec.parse({ Name: "other", Container: { Command: { Args: ["true"] } } }),
  );
  await world.run(1000);
  const service = world.services.find("web").id;
  const [first = assert.fail(), second = assert.fail()] = world.running.filter(
    (task) => task.service === service,
  );
  const foreign = world.running.find((task) => task.service !== service) ?? assert.fail();
  const part = ({ node }: TaskRecord, { id }: TaskRecord, Text: string) => ({
    node,
    items: [{ Task: id, Time: "2026-01-01T00:00:00.000Z", Stream: "stdout", Text }],
  });
  const nodeRpc = {
    hostnameOf: () => "",
    async *stream(_question: unknown, _body: unknown, { nodes }: { readonly nodes: readonly string[] }) {
      assert.deepEqual([...nodes].sort(), [first.node, second.node].sort());
      yield* [
        part(second, first, "forged"),
        part(foreign, foreign, "of another service"),
        part(first, first, "one"),
      ];
      yield { node: second.node, items: [], failure: "it is down" };
    },
  } as unknown as NodeRpc; // only these members are used

  const lines: string[] = [];
  const manager = { store: world.store, clock: world.parts.clock };
  for await (const { Task, Text } of serviceLogs(
    manager,
    world.services.index.tasksOf(service),
    nodeRpc,
    { service, follow: false },
    new AbortController().signal,
  ))
    lines.push(`${Task}: ${Text}`);
  assert.deepEqual(lines, [
    `${first.name}: one`,
    `${second.name}: weft: logs are incomplete because the node is not responding: it is down`,
  ]);
});

test("following reports an outage once per affected task, including tasks that started later", async () => {
  const fixture = await ServiceFixture.create(2);
  for (const name of ["web", "other"]) await fixture.serve(name, { Mode: "global" });
  const { manager, nodeRpc } = fixture.host(1).node;
  const services = Services.of(manager);
  const service = services.find("web").id;
  const stop = new AbortController();
  const reading = collectAll(
    serviceLogs(manager, services.index.tasksOf(service), nodeRpc, { service, follow: true }, stop.signal),
  );
  await fixture.cluster.add();
  await fixture.pass(5);
  const tasks = services.index.tasksOf(service);
  for (const host of [2, 3]) {
    await fixture.host(host).powerOff();
    await fixture.pass(30);
  }
  stop.abort();
  const lines = await fixture.cluster.during(reading);
  assert.deepEqual(
    lines.map(({ Node, Task, Stream }) => [Node, Task, Stream]),
    [2, 3].map((host) => [
      `host${host}`,
      tasks.find(({ node }) => node === fixture.idOf(host))?.name,
      "stderr",
    ]),
  );
  for (const { Text } of lines)
    assert.match(Text, /^weft: logs are incomplete .*: node is (down|disconnected)/);
});
