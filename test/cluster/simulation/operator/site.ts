import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { join } from "node:path";
import type { Service } from "../../../../src/api/index.ts";
import { HostServices, LocalVolumes } from "../../../../src/services/index.ts";
import type { MemoryCluster } from "../memory-cluster.ts";
import { onDisk } from "./host-disks.ts";
import { imageOf } from "./images.ts";
import { Machine } from "./machine.ts";
import { Oracle } from "./oracle.ts";
import { volumeFiles } from "./storage.ts";
import { WritingExecutor } from "./writing-executor.ts";

const hostCount = 3;
const pollMs = 300;
/** A service that hasn't converged is considered stuck once no container has started or stopped this long. */
const stuckMs = 3000;
/** How long a node may take to reconnect to a manager after either has restarted. */
export const reconnectMs = 4000;

/** A cluster of one manager and two workers, whose containers write rows under the oracle's eye. */
export class Site {
  readonly cluster: MemoryCluster;
  readonly machines: Machine[] = [];
  readonly oracle = new Oracle(this.machines);
  /** The executor of each host's latest daemon. */
  readonly #executors = new Map<Machine, WritingExecutor>();

  private constructor(cluster: MemoryCluster) {
    this.cluster = cluster;
  }

  /** `root` is a temporary directory for the hosts' disks. */
  static async create(cluster: MemoryCluster, root: string): Promise<Site> {
    const site = new Site(cluster);
    cluster.runOn = ({ name }, task) => onDisk(join(root, name), task);
    cluster.executorOf = (host, init) => {
      const machine = site.machine(host.name);
      const executor = new WritingExecutor(machine, init);
      site.#executors.set(machine, executor);
      return executor;
    };
    for (let number = 1; number <= hostCount; number++) {
      const disk = join(root, `host${number}`);
      const { name } = await onDisk(disk, () =>
        cluster.add("worker", (host) => site.machines.push(new Machine(host, disk, site.oracle))),
      );
      site.#serveVolumes(site.machine(name));
    }
    await cluster.time.run(1000);
    return site;
  }

  /** Starts a daemon that was killed, and waits for it to reconnect. */
  async restart(machine: Machine): Promise<void> {
    await this.cluster.during(onDisk(machine.disk, () => machine.host.start()));
    this.#serveVolumes(machine);
    await this.pass(reconnectMs);
  }

  #serveVolumes(machine: Machine): void {
    const executor = this.#executors.get(machine) ?? assert.fail("the host has no executor");
    const { nodeRpc } = machine.host.node;
    new LocalVolumes({ runtime: executor, engine: executor, files: volumeFiles, nodeRpc });
  }

  get manager() {
    return this.machine("host1").host;
  }

  get api(): HostServices {
    const { node, policies } = this.manager;
    const digestOf = async (image: string) => `sha256:${createHash("sha256").update(image).digest("hex")}`;
    const readImage = async (image: string) => imageOf(image);
    return new HostServices(node, node.manager.clock, digestOf, policies, readImage);
  }

  get hostnames(): readonly string[] {
    return this.machines.map(({ host }) => host.name);
  }

  get running() {
    return this.machines.flatMap(({ running }) => running);
  }

  machine(hostname: string): Machine {
    return this.machines.find(({ host }) => host.name === hostname) ?? assert.fail(`no host ${hostname}`);
  }

  /** Leaves each host with the images that its containers run, and with `images`. */
  setImageCaches(images: readonly string[]): void {
    for (const machine of this.machines) {
      machine.pruneImages();
      for (const image of images) machine.pull(image);
    }
  }

  services(): Promise<readonly Service[]> {
    return this.api.services({});
  }

  /** Whether a service reports that it has converged, and the hosts really run its containers. */
  hasConverged({ Spec, Converged, Desired }: Service): boolean {
    const tasks = this.running.filter(({ kind, service }) => kind === "task" && service === Spec.Name);
    return Converged && tasks.length === Desired;
  }

  /** Advances time until all services have converged or are stuck. Returns whether they all converged. */
  async settle(): Promise<boolean> {
    const eventCount = () => this.machines.reduce((sum, { host }) => sum + host.containers.history.length, 0);
    for (let quietMs = 0; quietMs < stuckMs;) {
      const before = eventCount();
      await this.pass(pollMs);
      quietMs = eventCount() === before ? quietMs + pollMs : 0;
      const services = await this.services();
      if (quietMs === 0 || !services.every((service) => this.hasConverged(service))) continue;
      // A removed service's tasks may still be stopping.
      const names = services.map(({ Spec }) => Spec.Name);
      if (this.running.some(({ kind, service }) => kind === "task" && !names.includes(service))) continue;
      this.oracle.converged(services.map(({ Spec }) => Spec));
      return true;
    }
    return false;
  }

  /** Advances time while the containers write. Throws if the oracle has seen a violation. */
  async pass(ms: number): Promise<void> {
    for (const machine of this.machines) machine.writeRows();
    await this.cluster.time.run(ms);
    this.oracle.check();
  }

  /** Returns the state that changes only through commands. */
  async specs() {
    return (await this.services()).map(({ Spec, Version }) => ({ Spec, Version }));
  }

  /** Returns the state that also changes while services converge. */
  placement() {
    return this.machines.map(({ running, volumes }) => ({
      running: running.map(({ name }) => name),
      volumes,
    }));
  }
}
