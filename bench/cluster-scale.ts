import { readFileSync } from "node:fs";
import { join } from "node:path";
import { WeftClient } from "../src/api/client/index.ts";
import { lockHolder } from "../src/linux/kernel/index.ts";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { timingOf } from "./measure.ts";

/** Names used to select these benchmarks on the command line. */
export const manyNodesPart = "many-nodes";
export const manyNetworksPart = "many-networks";

/** Formatted results for a large cluster, keyed by measurement. */
export type ClusterScaleFigures = Readonly<Record<string, string>>;

/** Measures the startup time, CPU and memory of a 50-node cluster on this machine. */
export async function manyNodes(): Promise<ClusterScaleFigures> {
  const count = 50;
  const lab = new TestLab();
  try {
    const start = performance.now();
    await lab.ok("up", "--nodes", String(count));
    const seconds = (performance.now() - start) / 1000;
    const nodes = JSON.parse(await lab.ok("exec", "node1", "weft", "node", "ls", "--format", "json"));
    const ready = nodes.filter(({ Status }: { readonly Status: string }) => Status === "ready").length;
    const daemons = daemonsOf(lab);
    const mean = (what: (pid: number) => number) => daemons.reduce((sum, pid) => sum + what(pid), 0) / count;
    return {
      [`start a ${count}-node lab cluster (${ready} ready)`]: `${seconds.toFixed(1)} s`,
      "  startup CPU time per daemon": `${(mean(cpuTimeOf) / 1000).toFixed(2)} s`,
      "  memory per daemon (PSS)": `${mean(memoryOf).toFixed(0)} MB`,
    };
  } finally {
    await lab.remove();
  }
}

/**
 * Creates 200 overlay networks in sequence on a five-node cluster, with five endpoints per node on each. Set
 * WEFT_BENCH_NODES and WEFT_BENCH_NETWORKS (at least 100) for another size.
 */
export async function manyNetworks(): Promise<ClusterScaleFigures> {
  const nodeCount = Number(process.env.WEFT_BENCH_NODES ?? 5);
  const networkCount = Number(process.env.WEFT_BENCH_NETWORKS ?? 200);
  const endpointsEach = 5 * nodeCount;
  const lab = new TestLab();
  try {
    await lab.ok("up", "--nodes", String(nodeCount));
    const daemons = daemonsOf(lab);
    const clients = lab.nodes.map(
      ({ process }) => new WeftClient({ socketPath: `/proc/${process?.pid}/root/run/weft/weft.sock` }),
    );
    const busy = () => daemons.reduce((sum, pid) => sum + cpuTimeOf(pid), 0);
    const networks: { readonly wall: number; readonly busy: number }[] = [];
    for (let network = 0; network < networkCount; network++) {
      const Name = `n${network}`;
      await clients[0]?.createNetwork({ Name, Driver: "overlay" });
      for (const client of clients)
        while ((await client.networks({ filters: { name: [Name] } })).length === 0);
      const [start, before] = [performance.now(), busy()];
      const connect = async (client: WeftClient) => {
        for (let i = 0; i < endpointsEach / nodeCount; i++)
          await client.createContainer({ Name: `${Name}-${i}`, Networks: [{ Network: Name }] });
      };
      await Promise.all(clients.map(connect));
      networks.push({
        wall: (performance.now() - start) / endpointsEach,
        busy: (busy() - before) / endpointsEach,
      });
    }
    // Skip the first 20 networks as warm-up.
    const [first, last] = [networks.slice(20, 60), networks.slice(-40)];
    const costs = (of: typeof networks) =>
      [of.map(({ wall }) => wall), of.map(({ busy }) => busy)].map((times) => timingOf(times).medianMs);
    const text = ([wall = 0, processor = 0]: readonly number[]) =>
      `${wall.toFixed(1)} ms, ${processor.toFixed(1)} ms CPU`;
    return {
      [`create an endpoint on networks 21 to 60 of ${networkCount}`]: text(costs(first)),
      "  on the last 40 networks": text(costs(last)),
    };
  } finally {
    await lab.remove();
  }
}

export function clusterScaleTable(figures: ClusterScaleFigures): readonly string[] {
  return Object.entries(figures).map(([what, figure]) => what.padEnd(70) + figure);
}

/** Returns the daemon PID of each node. */
export function daemonsOf({ dir, nodes }: TestLab): readonly number[] {
  return nodes.map(({ name }) => {
    const pid = lockHolder(join(dir, "nodes", name, "weft/lock"));
    if (pid === undefined) throw new Error(`no daemon is running on ${name}`);
    return pid;
  });
}

/** Returns the CPU time used by a process, in ms. See proc_pid_stat(5). */
export function cpuTimeOf(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8")
    .replace(/^.*\) /, "")
    .split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10; // in ticks of 10 ms
}

/** Returns the proportional set size (PSS) of a process, in MB. See proc_pid_smaps_rollup(5). */
export function memoryOf(pid: number): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, "utf8");
  return Number(/^Pss:\s+(\d+)/m.exec(text)?.[1]) / 1000;
}
