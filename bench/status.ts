// Measures the CPU time of `weft status`, and of watching for problems, on a manager and a worker with 100 tasks.

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { weftProgram } from "../test/cli/weft-program.ts";
import { makeBusyboxRoot } from "../test/containers/runtime/busybox-root.ts";
import type { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { cpuMsOf, processesUnder } from "./daemon/host-processes.ts";
import { formCluster, withHosts } from "./encryption/clusters.ts";

export const statusPart = "status";

const [services, replicas, runs] = [10, 10, 10];
/** The first round of background checks comes after one minute, and the next after ten more. */
const idleMinutes = { settle: 1.5, measure: 10 } as const;

export function statusCost(): Promise<ClusterScaleFigures> {
  return withHosts(2, async (take, lab) => {
    const [manager, worker] = [take(), take()];
    for (const { name } of lab.nodes) makeBusyboxRoot(join(lab.dir, "nodes", name));
    await formCluster("encrypted", manager, worker);
    await manager.ok("network", "create", "-d", "overlay", "app");
    for (let number = 0; number < services; number++)
      await manager.ok(
        ...[
          "service",
          "create",
          "--name",
          `web${number}`,
          "--replicas",
          String(replicas),
          "--network",
          "app",
        ],
        ...["--rootfs", "/var/lib/rootfs", "httpd", "-f"],
      );
    const cpuOf = ({ pid }: TestNode) => cpuMsOf(processesUnder(pid, /\0daemon\0/));
    await setTimeout(idleMinutes.settle * 60_000);
    const before = { manager: cpuOf(manager), worker: cpuOf(worker) };
    await setTimeout(idleMinutes.measure * 60_000);
    const idle = { manager: cpuOf(manager), worker: cpuOf(worker) };
    let commandMs = 0;
    for (let run = 0; run < runs; run++) commandMs += statusCpuMs(manager);
    const daemonsMs = cpuOf(manager) + cpuOf(worker) - idle.manager - idle.worker;
    const perMinute = (node: "manager" | "worker") =>
      `${((idle[node] - before[node]) / idleMinutes.measure).toFixed(0)} ms`;
    return {
      "CPU time of weft status, in the daemons": `${(daemonsMs / runs).toFixed(0)} ms`,
      "CPU time of weft status, in the command": `${(commandMs / runs).toFixed(0)} ms`,
      "idle CPU per minute, manager": perMinute("manager"),
      "idle CPU per minute, worker": perMinute("worker"),
    };
  });
}

/** Runs `weft status`, and returns its own CPU time as the shell measures it. */
function statusCpuMs({ socketPath }: TestNode): number {
  const command = [process.execPath, weftProgram, "-H", socketPath, "status"];
  const script = 'TIMEFORMAT="%U %S"; { time "$@" >/dev/null; } 2>&1';
  const [user = 0, system = 0] = execFileSync("bash", ["-c", script, "bash", ...command], {
    encoding: "utf8",
  })
    .split(" ")
    .map(Number);
  return (user + system) * 1000;
}
