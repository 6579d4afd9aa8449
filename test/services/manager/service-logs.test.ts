import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import type { NodeRpc } from "../../../src/cluster/index.ts";
import { serviceLogs } from "../../../src/services/manager/service-logs.ts";
import { Services } from "../../../src/services/manager/services.ts";
import type { LogRequest } from "../../../src/services/model/protocol.ts";
import type { TaskRecord } from "../../../src/services/model/records.ts";
import { collectAll } from "../../api/fake-service.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { ids, taskRecord } from "../agent/agent-fixture.ts";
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
    items: [{ Task: id, Time: "1970-01-01T00:00:00.000Z", Stream: "stdout", Text }],
  });
  const nodeRpc = {
    hostnameOf: () => "",
    async *stream(_question: unknown, _body: unknown, { nodes }: { readonly nodes: readonly string[] }) {
      if (nodes[0] === first.node) {
        yield part(first, first, "one");
        return;
      }
      assert.deepEqual(nodes, [second.node]);
      yield* [part(second, first, "forged"), part(foreign, foreign, "of another service")];
      yield { node: second.node, items: [], failure: "it is down" };
    },
  } as unknown as NodeRpc; // only these members are used

  const lines: string[] = [];
  const manager = { store: world.store, clock: world.parts.clock };
  for await (const { Task, Text } of serviceLogs(
    manager,
    { tasks: world.services.index.tasksOf(service), isWanted: () => true },
    nodeRpc,
    { services: [service], follow: false },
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
    serviceLogs(
      manager,
      { tasks: services.index.tasksOf(service), isWanted: () => true },
      nodeRpc,
      { services: [service], follow: true },
      stop.signal,
    ),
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

test("--tail shows each replica's running task, or else its last one", async () => {
  const world = await worldOf(1);
  const histories = {
    recovered: ["failed", "failed", "running"],
    updated: ["shutdown", "running"],
    crashing: ["failed", "failed", "ready"],
    job: ["complete", "complete"],
  } as const;
  const tasks = Object.entries(histories).flatMap(([name, states], slot) =>
    states.map((state, sequence) =>
      taskRecord({ name: `${name}.${sequence}`, slot, sequence, status: { state } }),
    ),
  );
  const nodeRpc = {
    hostnameOf: () => "",
    async *stream(_method: unknown, { omittedTasks }: LogRequest) {
      const sent = tasks.filter(({ id }) => !omittedTasks?.includes(id));
      yield {
        node: ids.node,
        items: sent.map(({ id }) => ({ Task: id, Time: "", Stream: "stdout", Text: "line" })),
      };
    },
  } as unknown as NodeRpc; // only these members are used
  const read = async (tail: number | undefined) => {
    const manager = { store: world.store, clock: world.parts.clock };
    const request = { services: [ids.service], follow: false, tail };
    const logs = serviceLogs(
      manager,
      { tasks, isWanted: () => true },
      nodeRpc,
      request,
      new AbortController().signal,
    );
    return (await collectAll(logs)).map(({ Task, Text }) => (Text === "line" ? Task : Text));
  };
  assert.equal((await read(undefined)).length, tasks.length);
  assert.deepEqual(await read(3), [
    "weft: this earlier task failed. To see its logs, run: weft service logs recovered.1",
    "weft: this earlier task failed. To see its logs, run: weft service logs crashing.0",
    ...["recovered.2", "updated.1", "crashing.1", "crashing.2", "job.1"],
  ]);
});
