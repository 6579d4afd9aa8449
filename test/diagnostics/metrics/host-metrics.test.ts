import assert from "node:assert/strict";
import { knownFindings } from "../../../src/diagnostics/doctor/known-findings.ts";
import { DaemonMetrics, hostMetrics } from "../../../src/diagnostics/index.ts";
import { sampleCapacity } from "../../api/fake-service.ts";
import { containerTest, withCommand } from "../../containers/container-fixture.ts";
import { testJobs } from "../../core/job-fixture.ts";

const fullDisk = { Path: "/data", Bytes: { Used: 95, Available: 5 }, Inodes: { Used: 0, Available: 0 } };

containerTest("metrics and doctor report a job while it is failing", async ({ world, registry, manager }) => {
  await manager.createContainer(withCommand("web"), { start: true });
  const { controller } = world;
  const jobs = testJobs();
  const metrics = new DaemonMetrics(() =>
    hostMetrics({
      controller,
      registry,
      jobs,
      attempts: { failing: async () => [] },
      capacity: async () => sampleCapacity,
      node: { droppedEntries: 0 },
      stats: async () => [],
    }),
  );
  const lines = async () =>
    (await metrics.text()).match(/^weft_(jobs_failing|containers\{status="running).*/gm);
  const job = jobs.group(new AbortController().signal, "cluster").add("keys");
  job.fail(new Error("no quorum"));
  assert.deepEqual(await lines(), [
    'weft_containers{status="running"} 1',
    'weft_jobs_failing{component="",name=""} 0',
    'weft_jobs_failing{component="cluster",name="keys"} 1',
  ]);
  const daemon = {
    controller,
    registry,
    jobs,
    node: {},
    prober: { losses: () => [] },
    attempts: { failing: async () => [] },
    clock: { now: () => 0 },
    health: { statusOf: () => undefined },
    diskUsers: async () => [],
    capacity: async () => ({ ...sampleCapacity, Disks: [fullDisk] }),
    engines: async () => [],
  };
  controller.connectionLimit.offenders = () => ["container web"];
  const findings = await knownFindings(daemon, async () => undefined);
  assert.equal(findings.find(({ Check }) => Check === "connection limit")?.Level, "warning");
  assert.ok(findings.some(({ Reason }) => Reason === "disk/low-space"));
  const finding = findings.find(({ Check }) => Check === "cluster: keys");
  assert.deepEqual([finding?.Level, finding?.Found], ["problem", "no quorum"]);
  job.succeed();
  assert.deepEqual(await lines(), [
    'weft_containers{status="running"} 1',
    'weft_jobs_failing{component="",name=""} 0',
  ]);
});

containerTest(
  "exports the usage of the host's memory, each data disk and each container",
  async ({ world, registry }) => {
    const samples = await hostMetrics({
      controller: world.controller,
      registry,
      jobs: testJobs(),
      attempts: { failing: async () => [] },
      capacity: async () => ({ ...sampleCapacity, Disks: [fullDisk] }),
      node: { droppedEntries: 0 },
      stats: async () => [
        { Name: "web", CpuSeconds: 1.5, MemoryBytes: 7, OomKills: 0, RxBytes: 2 },
        { Name: "gone" },
      ],
    });
    const text = await new DaemonMetrics(async () => samples).text();
    assert.deepEqual(text.match(/^weft_container_.*/gm), [
      'weft_container_cpu_seconds_total{container="web"} 1.5',
      'weft_container_memory_bytes{container="web"} 7',
      'weft_container_oom_kills_total{container="web"} 0',
      'weft_container_network_receive_bytes_total{container="web"} 2',
    ]);
    assert.match(text, /^weft_memory_oom_kills_total \d+$/m);
    assert.deepEqual(text.match(/^weft_(memory|disk)_(?!oom).*/gm), [
      "weft_memory_used_bytes 1000000000",
      "weft_memory_available_bytes 3000000000",
      'weft_disk_used_bytes{path="/data"} 95',
      'weft_disk_available_bytes{path="/data"} 5',
      'weft_disk_used_inodes{path="/data"} 0',
      'weft_disk_available_inodes{path="/data"} 0',
    ]);
  },
);
