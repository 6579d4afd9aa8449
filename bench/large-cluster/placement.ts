// Benchmarks the scheduler in one process, using a real Manager on LMDB and fake node records.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setImmediate } from "node:timers/promises";
import { ServiceSpec } from "../../src/api/index.ts";
import { nodeTable } from "../../src/cluster/index.ts";
import { Manager } from "../../src/cluster/manager/manager.ts";
import { newId, parseAddress, systemClock, systemRandom } from "../../src/core/index.ts";
import { CachedStore, LmdbStore } from "../../src/core/store/index.ts";
import { clusterHistory } from "../../src/diagnostics/events/cluster-changes.ts";
import { Services, serviceFeature } from "../../src/services/index.ts";
import type { TaskReport } from "../../src/services/model/protocol.ts";
import type { ClusterScaleFigures } from "../cluster-scale.ts";
import { timingOf } from "../measure.ts";

export const placementPart = "placement";

const nodeCount = 1000;

/** Returns this process's CPU time across all threads, in ms. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** Opens a manager with {@link nodeCount} registered nodes. */
async function openManager() {
  const dir = mkdtempSync(join(tmpdir(), "weft-bench-"));
  const disk = await LmdbStore.open({ path: dir, schema: { version: 1, migrations: [] } });
  const history = clusterHistory(String, { add: () => {} }, { info: () => {} });
  const now = systemClock.now();
  const clock = { ...systemClock, now: () => now }; // frozen so that node heartbeats never time out
  const manager = new Manager(new CachedStore(disk), clock, systemRandom, [serviceFeature, history]);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  await manager.store.transact((transaction) => {
    for (let number = 1; number <= nodeCount; number++) {
      const [id, address] = [newId(systemRandom), parseAddress(`198.18.${number >> 8}.${number & 255}`)];
      const node = { id, number, hostname: `n${number}`, version: "", address, vtep: address, joined: 0 };
      nodeTable.put(transaction, id, {
        ...node,
        role: "worker",
        availability: "active",
        labels: {},
        subnets: [],
      });
    }
  });
  history.watchRecords?.(manager);
  const services = Services.of(manager);
  const job = services.orchestratorJob(new AbortController().signal);
  const close = async () => {
    await disk.close();
    rmSync(dir, { recursive: true });
  };
  return { services, decide: () => job.run({ runAgainIn: () => {} }), close };
}

/** Creates services on the `ingress` network, schedules their tasks, then sends task status reports. */
async function measure(serviceCount: number, Replicas: number) {
  const { services, decide, close } = await openManager();
  const loopDelay = monitorEventLoopDelay({ resolution: 1 });
  try {
    loopDelay.enable();
    const start = cpuMs();
    for (let at = 0; at < serviceCount; at++)
      await services.create(
        ServiceSpec.parse({
          Name: `s${at}`,
          Replicas,
          EndpointMode: "dnsrr",
          Container: { Command: { Args: ["serve"] } },
        }),
      );
    await decide();
    const placeMs = cpuMs() - start;
    loopDelay.disable();

    const tasks = services.tasks();
    if (tasks.filter(({ status }) => status.state === "assigned").length !== serviceCount * Replicas)
      throw new Error("unassigned tasks");
    const step = Math.floor(tasks.length / 100);
    const reporters = tasks.filter((_, at) => at % step === 0).slice(0, 100);
    await setImmediate();
    const reportDelay = monitorEventLoopDelay({ resolution: 1 });
    reportDelay.enable();
    const reports: number[] = [];
    for (const State of ["preparing", "starting", "running"] satisfies TaskReport["State"][])
      for (const { id, node } of reporters) {
        const before = cpuMs();
        if (node !== undefined) await services.report(node, { Tasks: [{ Task: id, State, Message: "" }] });
        await decide();
        reports.push(cpuMs() - before);
      }
    reportDelay.disable();
    return {
      placeMs,
      reportMs: timingOf(reports).medianMs,
      turnsMs: [reportDelay.max / 1e6, loopDelay.max / 1e6],
    };
  } finally {
    await close();
  }
}

/** Measures the CPU time to schedule tasks on 1,000 nodes and to handle a task status report. */
export async function placement(): Promise<ClusterScaleFigures> {
  await measure(2, 1000); // JIT warm-up
  const figures: Record<string, string> = {};
  for (const [services, replicas] of [
    [1, 100],
    [1, 1000],
    [10, 1000],
    [100, 1000],
    [10, 10_000],
    [1000, 100],
  ] as const) {
    const { placeMs, reportMs, turnsMs } = await measure(services, replicas);
    const perTask = (placeMs * 1000) / (services * replicas);
    figures[
      `${services} x ${replicas} tasks: scheduling, per task, per report, max loop delay (reports, scheduling)`
    ] =
      `${(placeMs / 1000).toFixed(2)} s, ${perTask.toFixed(0)} µs, ${reportMs.toFixed(2)} ms, ${turnsMs.map((ms) => `${ms.toFixed(0)} ms`).join(", ")}`;
  }
  return figures;
}
