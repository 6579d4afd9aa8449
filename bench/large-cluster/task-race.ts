// Compares weft with Docker Swarm on three nodes: how fast they start a service, and how much they send when idle.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { TestLab } from "../../test/cli/lab/test-lab.ts";
import { TestNode } from "../../test/e2e/cluster/test-cluster.ts";
import { type TestNetns, withNetns } from "../../test/support/netns-fixture.ts";
import { busyboxImage } from "../../test/support/peers/busybox-image.ts";
import { newestDockerClient } from "../../test/support/peers/docker-releases.ts";
import { Dockerd } from "../../test/support/peers/dockerd.ts";
import { ownNetns, runProgram } from "../../test/support/peers/programs.ts";
import type { ClusterScaleFigures } from "../cluster-scale.ts";
import { timingOf } from "../measure.ts";
import { formSwarm } from "../overlay/docker-hosts.ts";
import { plugHost } from "../overlay/hosts.ts";

export const taskRacePart = "task-race";
export const idleTrafficPart = "idle-traffic";

const replicas = 300;
const network = ["network", "create", "-d", "overlay", "--subnet", "10.9.0.0/21", "app"];
const service = (endpointMode: string) =>
  `service create --detach --no-resolve-image --name race --replicas ${replicas} --network app --endpoint-mode ${endpointMode} --stop-signal KILL busybox sleep 1000000`.split(
    " ",
  );

/** A cluster that accepts Docker CLI arguments. */
export interface Orchestrator {
  readonly name: string;
  /** Defaults to `dnsrr`, because Docker's VIPs require IPVS. */
  readonly endpointMode?: "vip";
  run(args: readonly string[]): Promise<string>;
  /** Returns the number of containers on each node, including stopped ones unless `onlyRunning` is set. */
  containers(onlyRunning?: boolean): Promise<readonly number[]>;
  /** Cuts a node off from the network without warning. `at` is 0 for the manager. */
  disconnect(at: number): Promise<unknown>;
  /** Returns the contents of each node's /proc/net/dev. */
  linkCounters(): Promise<readonly string[]>;
  /** The host PID of each node's init process, starting with the manager. */
  readonly initPids: readonly number[];
}

/** Returns the seconds until `service ls` shows all replicas running, then removes the service. */
async function race({ run, containers, endpointMode }: Orchestrator): Promise<number> {
  const start = performance.now();
  const until = async (predicate: () => Promise<boolean>) => {
    while (!(await predicate())) {
      if (performance.now() - start > 900_000)
        throw new Error(`timed out waiting for tasks: ${await run(["service", "ls"])}`);
      await setTimeout(1000);
    }
  };
  await run(service(endpointMode ?? "dnsrr"));
  await until(async () => (await run(["service", "ls"])).includes(`${replicas}/${replicas}`));
  const seconds = (performance.now() - start) / 1000;
  await run(["service", "rm", "race"]);
  await until(async () => (await containers()).every((count) => count === 0));
  return seconds;
}

async function weftIn(lab: TestLab, dir: string, isEncrypted: boolean): Promise<Orchestrator> {
  await lab.ok("up", "--nodes", "3", `--wireguard=${isEncrypted}`);
  const nodes = lab.nodes.map((node) => new TestNode(lab, node));
  const [image, Path] = [await busyboxImage(dir), "/var/lib/busybox.tar"];
  for (const { pid, client } of nodes) {
    writeFileSync(`/proc/${pid}/root${Path}`, image);
    await client.importImage({ Path, Name: "busybox" });
  }
  return {
    name: "weft",
    initPids: nodes.map(({ pid }) => pid),
    linkCounters: () => Promise.all(nodes.map((node) => node.exec("cat", "/proc/net/dev"))),
    run: async (args) => (await nodes[0]?.ok(...args)) ?? "",
    containers: (onlyRunning) =>
      Promise.all(nodes.map(async ({ client }) => (await client.containers({ all: !onlyRunning })).length)),
    disconnect: async (at) => nodes[at]?.exec("ip", "link", "set", "eth0", "down"),
  };
}

async function swarmOf(
  [manager, ...workers]: readonly Dockerd[],
  hosts: readonly TestNetns[],
): Promise<Orchestrator> {
  if (manager === undefined) throw new Error("the swarm has no nodes");
  const all = [manager, ...workers];
  const docker = ({ socketPath }: Dockerd, args: readonly string[]) =>
    runProgram(ownNetns, newestDockerClient(), ["-H", `unix://${socketPath}`, ...args], {
      timeoutMs: 300_000,
    });
  for (const one of all) await one.importBusybox();
  await formSwarm(manager, workers, 1);
  return {
    name: `Docker ${await manager.engine.version()}`,
    initPids: all.map(({ initPid }) => initPid),
    run: (args) => docker(manager, args),
    linkCounters: async () => hosts.map((host) => host.exec("cat", "/proc/net/dev")),
    containers: (onlyRunning) =>
      Promise.all(
        all.map(
          async (one) => (await docker(one, ["ps", onlyRunning ? "-q" : "-aq"])).match(/\w+/g)?.length ?? 0,
        ),
      ),
    disconnect: async (at) => hosts[at]?.exec("ip", "link", "set", "eth0", "down"),
  };
}

/** Measures the time to start 300 tasks on a three-node overlay network. */
export function taskRace(rounds: number): Promise<ClusterScaleFigures> {
  return withClusters(async (weft, swarm) => {
    const withVip: Orchestrator = { ...weft, name: "weft, with a VIP", endpointMode: "vip" };
    const times = new Map([withVip, weft, swarm].map((one) => [one, [] as number[]]));
    for (let round = 0; round < rounds; round++)
      for (const [one, seconds] of times) seconds.push(await race(one));
    const rows = Array.from(times, ([{ name }, seconds]) => [
      `start ${replicas} tasks on three nodes: ${name}`,
      `${timingOf(seconds).medianMs.toFixed(0)} s`,
    ]);
    return Object.fromEntries(rows);
  });
}

/** Measures the traffic between three idle nodes that run ten services, including Ethernet headers. */
export function idleTraffic(): Promise<ClusterScaleFigures> {
  const seconds = 120;
  const measure = async ({ name, run, linkCounters }: Orchestrator) => {
    const options = "--no-resolve-image --network app --endpoint-mode dnsrr --stop-signal KILL";
    for (let number = 1; number <= 10; number++)
      await run(`service create --name s${number} ${options} busybox sleep 1000000`.split(" "));
    await setTimeout(20_000);
    // The ninth column of /proc/net/dev counts transmitted bytes.
    const sentBytes = async () =>
      (await linkCounters()).reduce(
        (sum, text) => sum + Number(/ eth0:\s*(?:\d+\s+){8}(\d+)/.exec(text)?.[1]),
        0,
      );
    const before = await sentBytes();
    await setTimeout(seconds * 1000);
    return [
      `idle traffic of three nodes: ${name}`,
      `${(((await sentBytes()) - before) / seconds).toFixed(0)} B/s`,
    ];
  };
  return withClusters(async (...clusters) => Object.fromEntries(await Promise.all(clusters.map(measure))));
}

/** Runs `measure` with a weft cluster and a swarm, each with an overlay network. */
export function withClusters(
  measure: (weft: Orchestrator, swarm: Orchestrator) => Promise<ClusterScaleFigures>,
  { isEncrypted = true } = {},
): Promise<ClusterScaleFigures> {
  return withNetns(["wires", "one", "two", "three"], async ({ wires, ...hosts }) => {
    const [lab, dir] = [new TestLab(), mkdtempSync(join(tmpdir(), "weft-bench-"))];
    const engines: Dockerd[] = [];
    try {
      wires.exec("ip", "link", "add", "sw0", "up", "type", "bridge");
      for (const host of Object.values(hosts)) {
        plugHost(wires, host, engines.length + 1);
        engines.push(await Dockerd.start(host.path));
      }
      const [weft, swarm] = [
        await weftIn(lab, dir, isEncrypted),
        await swarmOf(engines, Object.values(hosts)),
      ];
      for (const { run } of [weft, swarm]) await run(network);
      return await measure(weft, swarm);
    } finally {
      await Promise.all([lab.remove(), ...engines.map((one) => one.stop())]);
      rmSync(dir, { recursive: true });
    }
  });
}
