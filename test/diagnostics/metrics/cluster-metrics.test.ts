import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { clusterMetrics } from "../../../src/diagnostics/metrics/cluster-metrics.ts";
import { lossFindings } from "../../../src/diagnostics/probes/losses.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { MemoryCluster, type MemoryHost } from "../../cluster/simulation/memory-cluster.ts";

test("every node exports its own metrics, and managers add node and service metrics", async () => {
  const cluster = new MemoryCluster("metrics");
  const [one, two, three] = [await cluster.add(), await cluster.add(), await cluster.add()];
  const [from, to] = [one.node.nodeRpc.own, two.node.nodeRpc.own];
  const spec = ServiceSpec.parse({
    Name: "web",
    Container: { Command: { Args: ["serve"] } },
    Replicas: 3,
    MaxReplicasPerNode: 1,
  });
  await three.powerOff();
  await cluster.time.run(120_000);
  await cluster.during(Services.of(one.node.manager).create(spec));
  await cluster.time.run(10_000);
  const prober = {
    peers: new Map([[to, { isUp: true, roundTripMs: 2, lossPercent: 20, lost: new Map() }]]),
    losses: () => [
      { from, to, channel: "tunnel", isDirected: true } as const,
      { from: to, to: from, channel: "tunnel", isDirected: false, percent: 20 } as const,
    ],
  };
  const linesOf = ({ node }: MemoryHost) =>
    clusterMetrics(node, prober)
      .filter(({ counter, value, name }) => !counter && value !== 0 && !name.startsWith("certificate"))
      .map(({ name, labels = {}, value }) => [name, ...Object.values(labels), value].join(" "));

  const nodeLines = [
    ...["cluster_connected 1", "gossip_members alive 2", "gossip_members unreachable 1"],
    ...["probe_losses 1", "probe_lost host1 host2 4789/udp 1", "probe_round_trip_seconds host2 0.002"],
    "probe_loss_ratio host2 0.2",
  ];
  assert.deepEqual(linesOf(two), nodeLines);
  assert.deepEqual(linesOf(one), [
    ...nodeLines,
    ...["cluster_quorum 1", "cluster_leader 1", "cluster_nodes ready 2", "cluster_nodes down 1"],
    ...["service_tasks_desired web 3", "service_tasks_running web 2"],
  ]);
  const losses = [{ from, to, channel: "ESP", isDirected: true } as const];
  const lost = clusterMetrics(one.node, { ...prober, losses: () => losses }).find(
    ({ name }) => name === "probe_lost",
  );
  assert.equal(lost?.labels?.port, "ESP, or 4790/udp inside it");
  assert.equal(
    lossFindings(one.node.records, losses)[0]?.Found,
    "ESP, or 4790/udp inside it, from host1 to host2 is blocked",
  );
  const [expiry] = clusterMetrics(two.node, prober);
  const days = ((expiry?.value ?? 0) - one.node.manager.clock.now() / 1000) / 86_400;
  assert.equal(Math.round(days), 90);
  await cluster.during(two.node.leave({ force: true }));
  assert.deepEqual(linesOf(two), []);
});

test("reports a scheduled job's missed runs, and no missing tasks between runs", async () => {
  const cluster = new MemoryCluster("metrics");
  const { node } = await cluster.add();
  const job = { Name: "backup", Mode: "replicated-job", Schedule: "@yearly", Constraints: ["node.id==x"] };
  const services = Services.of(node.manager);
  await cluster.during(
    services.create(ServiceSpec.parse({ ...job, Container: { Command: { Args: ["dump"] } } })),
  );
  await cluster.during(services.trigger("backup"));
  await cluster.time.run(70_000);
  assert.deepEqual(
    clusterMetrics(node, { peers: new Map(), losses: () => [] })
      .filter(({ labels, value }) => labels?.service === "backup" && value !== 0)
      .map(({ name, labels, value }) => `${name} ${labels?.result} ${value}`),
    ["scheduled_job_runs_total missed 1", "scheduled_job_failing missed 1"],
  );
});
