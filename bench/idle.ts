// Compares what weft and Docker cost while nothing happens: CPU time without containers, and memory with tasks.

import { setTimeout } from "node:timers/promises";
import { WeftClient } from "../src/api/client/index.ts";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { withNetns } from "../test/support/netns-fixture.ts";
import { Dockerd } from "../test/support/peers/dockerd.ts";
import { type ClusterScaleFigures, memoryOf } from "./cluster-scale.ts";
import { cpuMsOf, processesUnder } from "./daemon/host-processes.ts";
import { withClusters } from "./large-cluster/task-race.ts";

export const idlePart = "idle";

/** Long enough for V8 to finish the garbage collections that follow startup. */
const settleMs = 60_000;
const sampleMinutes = 2;
const scrapeIntervalMs = 15_000;
const tasks = 21;

/** Measures a standalone host, and a manager and a worker of three nodes. Takes about seven minutes. */
export function idleCost(): Promise<ClusterScaleFigures> {
  return withStandaloneHosts((standalone) =>
    withClusters(
      async (weft, swarm) => {
        const hosts = [
          { role: "standalone", ...standalone },
          ...["manager", "worker"].map((role, at) => ({
            role,
            weft: weft.initPids[at] ?? 0,
            docker: swarm.initPids[at] ?? 0,
          })),
        ];
        const sample = (condition: string) =>
          Promise.all(
            hosts.map(async ({ role, ...inits }) => {
              const [ours, theirs] = await Promise.all([
                cpuPerMinute(inits.weft),
                cpuPerMinute(inits.docker),
              ]);
              return [`idle CPU per minute, ${role}${condition}`, compared(ours, theirs, "ms")];
            }),
          );
        await setTimeout(settleMs);
        const quiet = await sample("");

        const clients = hosts.map(
          ({ weft }) => new WeftClient({ socketPath: `/proc/${weft}/root/run/weft/weft.sock` }),
        );
        const scrape = () => Promise.all(clients.map((client) => client.metrics()));
        await scrape();
        const scraper = setInterval(scrape, scrapeIntervalMs);
        const scraped = await sample(", weft scraped every 15 s").finally(() => clearInterval(scraper));

        const options = "--no-resolve-image --network app --endpoint-mode dnsrr --stop-signal KILL";
        for (const { run } of [weft, swarm])
          await run(
            `service create --detach --name idle --replicas ${tasks} --constraint node.role==manager ${options} busybox sleep 1000000`.split(
              " ",
            ),
          );
        for (const { containers } of [weft, swarm])
          while (sum(await containers()) < tasks) await setTimeout(1000);
        await setTimeout(settleMs);
        const memory = hosts.slice(0, 2).map(({ role, ...inits }) => {
          const total = (init: number) => sum(daemonsUnder(init).map(memoryOf));
          const what = role === "manager" ? `manager with ${tasks} tasks` : role;
          return [`memory (PSS), ${what}`, compared(total(inits.weft), total(inits.docker), "MB")];
        });
        return Object.fromEntries([...quiet, ...scraped, ...memory]);
      },
      { isEncrypted: false },
    ),
  );
}

/** Runs `work` with the init PIDs of a weft host and a Docker host that are in no cluster. */
function withStandaloneHosts(
  work: (inits: { readonly weft: number; readonly docker: number }) => Promise<ClusterScaleFigures>,
): Promise<ClusterScaleFigures> {
  return withNetns(["host"], async ({ host }) => {
    const [lab, dockerd] = [new TestLab(), await Dockerd.start(host.path)];
    try {
      await lab.ok("up", "--nodes", "1", "--no-cluster");
      const [weft = 0] = lab.nodes.map((node) => new TestNode(lab, node).pid);
      return await work({ weft, docker: dockerd.initPid });
    } finally {
      await Promise.all([lab.remove(), dockerd.stop()]);
    }
  });
}

/** Returns a host's daemons and container monitors: every process except its init and the containers. */
export function daemonsUnder(pid: number): readonly number[] {
  return processesUnder(pid, /^\S*(dockerd|containerd[\w-]*|conmon)\0|\0daemon\0/);
}

/** Returns the CPU time of a host's daemons in ms per minute. */
async function cpuPerMinute(init: number): Promise<number> {
  const daemons = daemonsUnder(init);
  if (daemons.length === 0) throw new Error(`found no daemon under process ${init}`);
  const before = cpuMsOf(daemons);
  await setTimeout(sampleMinutes * 60_000);
  return (cpuMsOf(daemons) - before) / sampleMinutes;
}

function compared(weft: number, docker: number, unit: string): string {
  return `weft ${weft.toFixed(0)} ${unit}, Docker ${docker.toFixed(0)} ${unit} (${(weft / docker).toFixed(2)}×)`;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
