// Compares a deploy that builds and ships a 500 MB image to one worker with Docker's build, push and pull.

import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { tryRead } from "../src/core/index.ts";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../test/containers/runtime/busybox-root.ts";
import { containerdStore, installDocker, shell } from "../test/e2e/cluster/engines.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { newestDocker, versionOf } from "../test/support/peers/docker-releases.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { processesUnder } from "./daemon/host-processes.ts";
import { timingOf } from "./measure.ts";

export const shippingPart = "shipping";

const stores = { classic: "", containerd: containerdStore };
const files = {
  Dockerfile: "FROM box\nCOPY layer /\n",
  "compose.yaml": `services:
  web:
    build: .
    command: sleep 100000
    stop_grace_period: 0s
    deploy: { placement: { constraints: [node.role == worker] }, update_config: { monitor: 0s } }
`,
  "../registry.yaml":
    "{ version: 0.1, storage: { filesystem: { rootdirectory: /var/lib/registry } }, http: { addr: ':5000' } }",
};
// Base64 text compresses to three quarters of its size, so neither side gets to skip compression.
const importBase = `mkdir /var/lib/base && head -c 375000000 /dev/urandom | base64 -w 0 | split -b 1000000 - /var/lib/base/
tar -c -C /var/lib/rootfs . -C /var/lib base | docker import - box && rm -r /var/lib/base`;

interface Cost {
  readonly wallMs: number;
  readonly cpuMs: number;
}

/** Reports one first deploy, and the median of `rounds` for the other cases, with each of Docker's image stores. */
export async function shipping(rounds: number): Promise<ClusterScaleFigures> {
  const rows: (readonly [string, string])[] = [];
  for (const [store, options] of Object.entries(stores)) {
    const lab = new TestLab();
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => lab.remove());
    await lab.ok("up", "--nodes", "2");
    for (const [what, result] of await measure(lab, options, rounds))
      rows.push([`${what}, ${store} store`, result]);
  }
  return Object.fromEntries(rows);
}

async function measure(lab: TestLab, options: string, rounds: number) {
  const [manager, worker] = lab.nodes.map((node) => new TestNode(lab, node));
  if (manager === undefined || worker === undefined) throw new Error("the lab has too few nodes");
  const registry = `${manager.ipv4}:5000`;
  for (const node of [manager, worker]) {
    makeBusyboxRoot(`/proc/${node.pid}/root/var/lib`);
    await installDocker(lab, node, newestDocker, `${options} --insecure-registry ${registry}`);
  }
  await shell(lab, manager, `mkdir /var/lib/app && ${importBase}`);
  for (const [name, text] of Object.entries(files))
    writeFileSync(`/proc/${manager.pid}/root/var/lib/app/${name}`, text);
  await shell(lab, manager, "docker-registry serve /var/lib/registry.yaml > /dev/null 2>&1 &");

  /** Times a command on its node, which leaves out the cost of getting there. */
  const run = async (node: TestNode, line: string): Promise<Cost> => {
    const script = `TIMEFORMAT="%R %U %S"; { time { ${line}; } > /run/output 2>&1; } 2>&1`;
    const output = await shell(lab, node, `bash -c '${script}' || { cat /run/output >&2; false; }`);
    const [real = 0, user = 0, system = 0] = output.split(" ").map(Number);
    return { wallMs: real * 1000, cpuMs: (user + system) * 1000 };
  };
  const withDaemons = async (work: () => Promise<Cost>): Promise<Cost> => {
    await shell(lab, manager, "sync"); // so that neither side waits for the other's writes
    const before = cpuMsUnder(manager) + cpuMsUnder(worker);
    const { wallMs, cpuMs } = await work();
    return { wallMs, cpuMs: cpuMs + cpuMsUnder(manager) + cpuMsUnder(worker) - before };
  };
  const deploy = async (isChanged: boolean) => {
    const count = async () => (await worker.client.images()).length;
    const expected = (await count()) + Number(isChanged);
    const { wallMs, cpuMs } = await run(manager, "cd /var/lib/app && weft stack deploy --detach app");
    const start = performance.now();
    const signal = AbortSignal.timeout(600_000);
    while ((await count()) < expected) await setTimeout(50, undefined, { signal });
    return { wallMs: wallMs + performance.now() - start, cpuMs };
  };
  const pushAndPull = async () => {
    const push = await run(
      manager,
      `docker build -t ${registry}/app /var/lib/app && docker push ${registry}/app`,
    );
    const pull = await run(worker, `docker pull ${registry}/app`);
    return { wallMs: push.wallMs + pull.wallMs, cpuMs: push.cpuMs + pull.cpuMs };
  };
  const compare = async (isChanged: boolean, times: number) => {
    const ours: Cost[] = [];
    const theirs: Cost[] = [];
    const change = () => shell(lab, manager, "head -c 1000000 /dev/urandom > /var/lib/app/layer");
    for (let round = 0; round < times; round++) {
      // Each side gets its own change, so that neither finds the other's build in the cache.
      if (isChanged) await change();
      theirs.push(await withDaemons(pushAndPull));
      if (isChanged) await change();
      ours.push(await withDaemons(() => deploy(isChanged)));
      await run(manager, "cd /var/lib/app && weft stack deploy app"); // waits for the update
      await pushAndPull();
    }
    return `wall ${ratioText(ours, theirs, "wallMs")}; CPU ${ratioText(ours, theirs, "cpuMs")}`;
  };
  return [
    ["first deploy of 500 MB", await compare(true, 1)],
    ["deploy without changes", await compare(false, rounds)],
    ["deploy of one new 1 MB layer", await compare(true, rounds)],
  ] as const;
}

function ratioText(ours: readonly Cost[], theirs: readonly Cost[], key: keyof Cost): string {
  const secondsOf = (costs: readonly Cost[]) => timingOf(costs.map((cost) => cost[key])).medianMs / 1000;
  const [weft, docker] = [secondsOf(ours), secondsOf(theirs)];
  return `${weft.toFixed(2)} s, ${(weft / docker).toFixed(2)} of Docker ${versionOf(newestDocker)}'s ${docker.toFixed(2)} s`;
}

/** Returns the CPU time of a node's daemons, including children that have exited, such as skopeo (proc_pid_stat(5)). */
function cpuMsUnder({ pid }: TestNode): number {
  const ticks = processesUnder(pid, /^/).flatMap((one) => {
    const stat = tryRead(() => readFileSync(`/proc/${one}/stat`, "utf8")) ?? "";
    return stat.slice(stat.lastIndexOf(")")).split(" ").slice(12, 16).map(Number);
  });
  return 10 * ticks.reduce((sum, count) => sum + count, 0);
}
