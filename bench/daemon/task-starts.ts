import { existsSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import { hostAddresses, joinToHost } from "../../test/e2e/uplink.ts";
import { busyboxImage } from "../../test/support/peers/busybox-image.ts";
import type { DaemonFigure } from "./figures.ts";
import { cpuTimeOf } from "./process-usage.ts";

/** The cgroup v2 hierarchy, which hybrid hosts mount in a subdirectory. */
const cgroupRoot = existsSync("/sys/fs/cgroup/unified") ? "/sys/fs/cgroup/unified" : "/sys/fs/cgroup";
const timeoutMs = 600_000;

/**
 * Measures the CPU time to start a task on the overlay network of a one-node cluster. The total comes from
 * cgroups, because conmon detaches from the daemon and so doesn't count as its child.
 */
export async function taskStarts(tasks: number): Promise<readonly DaemonFigure[]> {
  const cgroup = mkdtempSync(join(cgroupRoot, "bench-"));
  const figures: DaemonFigure[] = [];
  const measure = async (daemon: TestDaemon) => {
    await createService(daemon);
    await scale(daemon, 1); // sets up the network on this node
    writeFileSync(join(cgroup, "cgroup.procs"), String(daemon.pid));
    const before = usageOf(daemon, cgroup);
    await scale(daemon, 1 + tasks);
    const after = usageOf(daemon, cgroup);
    const what = `CPU time per task start, with ${tasks} tasks: daemon and child processes`;
    figures.push(
      { what, unit: "ms", figure: (after.total - before.total) / tasks },
      { what: "  daemon only", unit: "ms", figure: (after.daemon - before.daemon) / tasks },
    );
  };
  await withDaemon(measure, { prepare: joinToHost }).finally(() => rmdirSync(cgroup));
  return figures;
}

async function createService(daemon: TestDaemon): Promise<void> {
  const Path = join(daemon.dir, "busybox.tar");
  writeFileSync(Path, await busyboxImage(daemon.dir));
  await daemon.client.importImage({ Path, Name: "busybox" });
  for (const line of [
    `cluster init --wireguard=false --advertise-addr ${hostAddresses.ipv4}`,
    "network create -d overlay app",
    "service create --detach --no-resolve-image --name idle --network app --endpoint-mode dnsrr --stop-signal KILL busybox sleep 1000000",
  ])
    await daemon.ok(...line.split(" "));
}

async function scale(daemon: TestDaemon, replicas: number): Promise<void> {
  await daemon.ok("service", "scale", "--detach", `idle=${replicas}`);
  const signal = AbortSignal.timeout(timeoutMs);
  // Poll slowly, because requests count toward the daemon's CPU time.
  while (!(await daemon.ok("service", "ls")).includes(`${replicas}/${replicas}`))
    await setTimeout(1000, undefined, { signal });
}

/** Returns the CPU time used so far, in ms. The OCI runtime does part of its work in the containers' cgroups. */
function usageOf({ pid, root }: TestDaemon, cgroup: string) {
  const containers = readdirSync(join(root, "containers")).map((id) => join(cgroupRoot, `weft-${id}`));
  const times = [cgroup, ...containers].map((dir) => {
    const stat = readFileSync(join(dir, "cpu.stat"), "utf8");
    return Number(/^usage_usec (\d+)/.exec(stat)?.[1]) / 1000;
  });
  return { total: times.reduce((sum, time) => sum + time), daemon: cpuTimeOf(pid) };
}
