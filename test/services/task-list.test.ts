import assert from "node:assert/strict";
import { test } from "node:test";
import { replicasText } from "../../src/api/status/index.ts";
import { clusterMetrics } from "../../src/diagnostics/metrics/cluster-metrics.ts";
import { readSwarm } from "../../src/services/docker-api/swarm.ts";
import { HostServices, Services } from "../../src/services/index.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";

test("lists tasks as unknown while their node is silent or the manager has no quorum", async () => {
  const fixture = await ServiceFixture.create(3, 3);
  await fixture.serve("web", { Replicas: 3 });
  const { node, policies } = fixture.host(1);
  const api = new HostServices(
    node,
    node.manager.clock,
    async () => "",
    policies,
    async () => undefined,
  );
  const replicas = async () => replicasText(await api.service("web"));
  const reasons = async () => (await api.clusterTasks({ state: ["unknown"] })).map(({ Message }) => Message);
  const metric = () =>
    clusterMetrics(node, { peers: new Map(), losses: () => [] }).find(
      ({ name }) => name === "service_tasks_running",
    )?.value;
  assert.equal(await replicas(), "3/3");

  await fixture.host(3).stop();
  await fixture.pass(2);
  assert.equal(await replicas(), "2/3 (1 unknown)");
  assert.match((await reasons()).join(), /^node host3 is away/);
  assert.equal(metric(), 2);
  const { tasks } = await fixture.cluster.during(readSwarm(node));
  assert.deepEqual(tasks.map(({ Status }) => Status.Message ?? "").sort(), ["", "", "last known state"]);
  assert.ok(
    tasks.every(({ Status }) => Status.State === "running"),
    "proxies must keep routing",
  );

  await fixture.host(2).stop();
  await fixture.pass(40);
  assert.equal(await replicas(), "0/3 (3 unknown)");
  assert.deepEqual(await reasons(), Array(3).fill("this manager has no quorum"));
  assert.equal(metric(), undefined);

  for (const number of [2, 3]) await fixture.cluster.during(fixture.host(number).start());
  await fixture.pass(30);
  assert.equal(await replicas(), "3/3");
});

test("doesn't list a completed task as one that should be running", async () => {
  const fixture = await ServiceFixture.create(1);
  await fixture.serve("job", { Mode: "replicated-job" });
  const [Task = assert.fail()] = fixture.tasks().flat();
  const report = { Tasks: [{ Task, State: "complete" as const, Message: "" }] };
  await fixture.cluster.during(Services.of(fixture.manager).report(fixture.idOf(1), report));
  await fixture.pass(1);
  const { node, policies } = fixture.host(1);
  const api = new HostServices(
    node,
    node.manager.clock,
    async () => "",
    policies,
    async () => undefined,
  );
  const [task] = await api.clusterTasks({ "desired-state": ["shutdown"] });
  assert.deepEqual([task?.State, task?.DesiredState], ["complete", "shutdown"]);
});

test("lists what a removed service's writer is waiting for, and then its kill", async () => {
  const fixture = await ServiceFixture.create(2);
  const Mounts = [{ Type: "volume" as const, Source: "data", Target: "/data" }];
  await fixture.serve("db", { Container: { Command: { Args: ["db"], Mounts } } });
  const { node, policies } = fixture.host(1);
  const api = new HostServices(node, node.manager.clock, async () => "", policies);
  const listed = async () =>
    (await api.clusterTasks({})).map((task) => [
      task.DesiredState,
      task.Message,
      task.WritesStorage,
      task.Killed,
    ]);
  const [{ id: Task, node: host = assert.fail() } = assert.fail()] = Services.of(fixture.manager).tasks();
  assert.deepEqual(await listed(), [["running", "", true, undefined]]);

  await fixture.cluster.during(api.removeService("db"));
  const waiting = "waiting up to 300s for it to save its data and exit";
  assert.deepEqual(await listed(), [["shutdown", waiting, true, undefined]]);
  const Tasks = [{ Task, State: "shutdown", Message: "killed", IsKilled: true } as const];
  await fixture.cluster.during(Services.of(fixture.manager).report(host, { Tasks }));
  assert.deepEqual(await listed(), [["shutdown", "killed", true, true]]);
});
