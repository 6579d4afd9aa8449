// Benchmarks real managers against thousands of simulated nodes over TLS. See `crowd-program.ts`.

import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { TestNode } from "../../test/cluster/test-cluster.ts";
import { byLeadership, etcdOf, killManager } from "../../test/cluster/test-managers.ts";
import { TestLab } from "../../test/lab/test-lab.ts";
import { busyOf, type ClusterScaleFigures, daemonsOf, memoryOf } from "../cluster-scale.ts";
import { timed } from "../measure.ts";
import { Crowd, heartbeatTimeout } from "./crowd.ts";

/** Benchmark names by manager count: one manager on LMDB, or three on etcd. */
export const largeClusterParts = { 1: "large-cluster", 3: "large-cluster-etcd" } as const;

const nodeCount = Number(process.env.WEFT_BENCH_NODES ?? 2000);
const serviceCount = 100;
const replicas = Number(process.env.WEFT_BENCH_TASKS ?? 50 * nodeCount) / serviceCount;
const Container = { Command: { Args: ["serve"], Rootfs: "/" } };

/** A lab with three potential managers, and a fourth host that runs the simulated nodes. */
class LargeCluster {
  readonly figures: Record<string, string> = {};
  readonly #lab: TestLab;
  readonly #hosts: readonly TestNode[];
  readonly #crowd: Crowd;
  #managers: readonly [TestNode, ...TestNode[]];
  #services = 0;

  constructor(lab: TestLab, hosts: readonly [TestNode, ...TestNode[]], crowd: Crowd) {
    this.#lab = lab;
    this.#hosts = hosts;
    this.#managers = [hosts[0]];
    this.#crowd = crowd;
  }

  get #leader(): TestNode {
    return this.#managers[0];
  }

  #note(what: string, figure: string): void {
    const name = `${nodeCount} nodes, ${this.#managers.length === 1 ? "LMDB" : "etcd"}: ${what}`;
    this.figures[name] = figure;
    console.error(name.padEnd(70), figure); // a run takes minutes
  }

  /** Forms a cluster from the three hosts and drains them so that they get no tasks. */
  async found(): Promise<void> {
    const first = this.#leader;
    await first.ok("cluster", "init", "--advertise-addr", first.ipv4);
    await first.ok("cluster", "update", "--heartbeat-timeout", `${heartbeatTimeout}ms`);
    const token = await first.ok("cluster", "join-token", "-q", "worker");
    for (const host of this.#hosts.slice(1)) await host.ok("cluster", "join", "--token", token, first.ipv4);
    for (const { name } of this.#hosts) await first.ok("node", "update", "--availability", "drain", name);
  }

  async join(): Promise<void> {
    const token = await this.#leader.ok("cluster", "join-token", "-q", "worker");
    this.#note(
      "time for all nodes to join",
      await secondsOf(() => this.#crowd.order({ to: "join", count: nodeCount, token })),
    );
  }

  /** Promotes the next host while creating ten services per second. */
  async promote(): Promise<void> {
    const host = this.#hosts[this.#managers.length] ?? this.#leader;
    let [isDone, longestMs, failures] = [false, 0, 0];
    const create = () => this.#createService(0).catch(() => failures++);
    const change = async () => {
      for (; !isDone; await setTimeout(100))
        longestMs = Math.max(longestMs, (await timed(1, create, 0)).medianMs);
    };
    const changing = change();
    const seconds = await secondsOf(() =>
      this.#leader.ok("node", "promote", host.name).finally(() => {
        isDone = true;
      }),
    );
    await changing;
    this.#managers = await byLeadership([...this.#managers, host]);
    await this.#crowd.order({ to: "use", managers: this.#managers.length });
    this.#note(
      `manager ${this.#managers.length} promotion time, slowest write, failed writes`,
      `${seconds}, ${(longestMs / 1000).toFixed(1)} s, ${failures}`,
    );
  }

  async rest(when: string): Promise<void> {
    await setTimeout(10_000);
    const daemon = this.#daemonOf(this.#leader);
    const before = busyOf(daemon);
    await setTimeout(20_000);
    const status = readFileSync(`/proc/${daemon}/status`, "utf8");
    const megabytes = (field: string) =>
      `${(Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(status)?.[1]) / 1000).toFixed(0)} MB`;
    const etcd = etcdOf(this.#lab, this.#leader);
    const memory = `${["VmRSS", "RssAnon", "VmHWM"].map(megabytes).join(", ")}${etcd ? `, etcd ${memoryOf(etcd).toFixed(0)} MB` : ""}`;
    this.#note(
      `${when}: leader's load, memory, heaps, peak`,
      `${((busyOf(daemon) - before) / 200).toFixed(0)} % of a core, ${memory}`,
    );
    const spread = async () => this.#crowd.order({ to: "hear", service: await this.#createService(0) });
    this.#note(`${when}: service propagation time`, `${(await timed(5, spread, 0)).medianMs.toFixed(0)} ms`);
  }

  async runTasks(): Promise<void> {
    const { client } = this.#leader;
    const daemon = this.#daemonOf(this.#leader);
    const before = busyOf(daemon);
    const seconds = await secondsOf(async () => {
      for (let at = 0; at < serviceCount; at++) await this.#createService(replicas);
      while ((await client.services()).some(({ Settled }) => !Settled)) await setTimeout(2000);
    });
    this.#note(
      `${serviceCount * replicas} tasks: time to start, leader CPU time`,
      `${seconds}, ${((busyOf(daemon) - before) / 1000).toFixed(0)} s`,
    );
  }

  async backUp(): Promise<void> {
    let bytes = 0;
    const seconds = await secondsOf(async () => {
      for await (const chunk of this.#leader.client.backupCluster()) bytes += chunk.length;
    });
    this.#note("backup time and size", `${seconds}, ${(bytes / 1e6).toFixed(0)} MB`);
  }

  async loseLeader(): Promise<void> {
    const [lost, next = lost, ...others] = this.#managers;
    const before = await this.#crowd.order({ to: "follow" });
    const began = performance.now();
    const since = () => `${((performance.now() - began) / 1000).toFixed(1)} s`;
    killManager(this.#lab, lost);
    this.#managers = [next, ...others];
    const Name = await this.#createService(1);
    while (!(await next.client.service(Name)).Settled) await setTimeout(100);
    this.#note("leader killed: time to start a task", since());
    const records = (await this.#crowd.order({ to: "follow" })) - before;
    this.#note(
      "leader killed: time to reconnect, records per node",
      `${since()}, ${(records / nodeCount).toFixed(1)}`,
    );
    const moved = await next.client.clusterTasks({ filters: { "desired-state": ["shutdown"] } });
    this.#note("tasks rescheduled during the run", String(moved.length));
  }

  async #createService(Replicas: number): Promise<string> {
    const Name = `s${this.#services++}`;
    await this.#leader.client.createService({ Name, Replicas, Container, EndpointMode: "dnsrr" });
    return Name;
  }

  #daemonOf({ name }: TestNode): number {
    return daemonsOf(this.#lab)[this.#lab.nodes.findIndex((node) => node.name === name)] ?? 0;
  }
}

async function secondsOf(work: () => Promise<unknown>): Promise<string> {
  return `${((await timed(1, work, 0)).medianMs / 1000).toFixed(1)} s`;
}

/**
 * Joins the simulated nodes to one or three managers and runs 50 tasks per node. The single-manager run
 * finishes by promoting a second manager.
 */
export async function largeCluster(managers: 1 | 3): Promise<ClusterScaleFigures> {
  const lab = new TestLab();
  let host: TestNode | undefined;
  try {
    await lab.ok("up", "--nodes", "4", "--no-cluster");
    const [first, ...others] = lab.nodes.map((node) => new TestNode(lab, node));
    host = others.pop();
    if (first === undefined || host === undefined) throw new Error("too few lab nodes");
    const cluster = new LargeCluster(
      lab,
      [first, ...others],
      await Crowd.start(host, [first, ...others], nodeCount),
    );
    await cluster.found();
    for (let count = 1; count < managers; count++) await cluster.promote();
    await cluster.join();
    await cluster.rest("no tasks");
    await cluster.runTasks();
    await cluster.rest("with tasks");
    await cluster.backUp();
    await (managers === 1 ? cluster.promote() : cluster.loseLeader());
    return cluster.figures;
  } finally {
    await host?.end();
    await lab.remove();
  }
}
