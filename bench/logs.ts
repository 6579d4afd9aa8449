// Compares how long `service logs` takes in weft and in Swarm, for a task on another node than the manager.

import { setTimeout } from "node:timers/promises";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { cpuTimeOf } from "./daemon/process-usage.ts";
import { daemonsUnder } from "./idle.ts";
import { type Orchestrator, withClusters } from "./large-cluster/task-race.ts";
import { timingOf } from "./measure.ts";

export const logsPart = "logs";

const lineCount = 200_000;
const program = `awk 'BEGIN { for (n = 1; n <= ${lineCount}; n++) printf "%060d\\n", n }'; exec sleep 1000000`;
const create =
  "service create --detach --no-resolve-image --name chatty --constraint node.role==worker --stop-signal KILL busybox sh -c";
const queries = [
  { options: [], lines: lineCount },
  { options: ["--tail", "100"], lines: 100 },
  { options: ["--since", "1s"], lines: 0 },
];

interface Sample {
  readonly wallMs: number;
  readonly cpuMs: number;
}

/** Reports the medians of `rounds` runs of each command. The clusters take turns. */
export function logs(rounds: number): Promise<ClusterScaleFigures> {
  return withClusters(async (weft, swarm) => {
    await Promise.all([weft, swarm].map(writeLog));
    const rows: (readonly [string, string])[] = [];
    for (const { options, lines } of queries) {
      const [ours, theirs]: [Sample[], Sample[]] = [[], []];
      for (let round = 0; round < rounds; round++) {
        ours.push(await measure(weft, options, lines));
        theirs.push(await measure(swarm, options, lines));
      }
      const what = ["service logs", ...options].join(" ");
      const ratio = (median(ours, "wallMs") / median(theirs, "wallMs")).toFixed(2);
      rows.push(
        [`${what}: ${weft.name}`, `${samplesText(ours)}, ${ratio} of Swarm's time`],
        [`${what}: ${swarm.name}`, samplesText(theirs)],
      );
    }
    return Object.fromEntries(rows);
  });
}

/** Starts the service, and waits until its last line is too old for `--since`. */
async function writeLog({ name, run }: Orchestrator): Promise<void> {
  await run([...create.split(" "), program]);
  for (let attempt = 0; attempt < 120; attempt++) {
    await setTimeout(1000);
    const last = await run(["service", "logs", "--raw", "--tail", "1", "chatty"]);
    if (Number(last) === lineCount) return setTimeout(1000);
  }
  throw new Error(`${name}: timed out waiting for the task's last line`);
}

async function measure(cluster: Orchestrator, options: readonly string[], lines: number): Promise<Sample> {
  const [cpuBefore, start] = [cpuTime(cluster), performance.now()];
  const output = await cluster.run(["service", "logs", ...options, "chatty"]);
  const sample = { wallMs: performance.now() - start, cpuMs: cpuTime(cluster) - cpuBefore };
  const printed = output.match(/\| \d{60}/g)?.length ?? 0;
  if (printed !== lines) throw new Error(`${cluster.name} printed ${printed} lines instead of ${lines}`);
  return sample;
}

/** Returns the CPU time so far, in ms, of a cluster's daemons and of the commands that have exited. */
function cpuTime({ initPids }: Orchestrator): number {
  const daemons = initPids.flatMap(daemonsUnder);
  return daemons.reduce((sum, pid) => sum + cpuTimeOf(pid), cpuTimeOf(process.pid, "children"));
}

function median(samples: readonly Sample[], field: keyof Sample): number {
  return timingOf(samples.map((sample) => sample[field])).medianMs;
}

function samplesText(samples: readonly Sample[]): string {
  return `${median(samples, "wallMs").toFixed(0)} ms, ${median(samples, "cpuMs").toFixed(0)} ms of CPU`;
}
