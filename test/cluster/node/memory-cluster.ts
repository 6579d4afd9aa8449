import type { Role } from "../../../src/cluster/identity/index.ts";
import type { ClusterFeature } from "../../../src/cluster/index.ts";
import type { ControllerParts } from "../../../src/cnm/index.ts";
import { Events, type IpAddress, parseAddress, type Random } from "../../../src/core/index.ts";
import type { Path } from "../../../src/kernel/index.ts";
import { policyFeature } from "../../../src/networks/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { seededRandom } from "../../cnm/deterministic.ts";
import { MemoryNetwork } from "../../gossip/simulation/memory-network.ts";
import { seededRandom as quickRandom } from "../../gossip/simulation/seeded-random.ts";
import { isInTunnel, MemoryWireguard } from "../wireguard/memory-wireguard.ts";
import { ClusterTime } from "./cluster-time.ts";
import { MemoryHost } from "./memory-host.ts";

export { MemoryHost };

/** A request that a manager has granted, or a message of its stream of records. */
export interface Exchange {
  readonly caller: MemoryHost;
  readonly manager: MemoryHost;
  /** The method and the path of the route, such as `POST /v1/tasks`. */
  readonly operation: string;
  readonly body?: unknown;
  readonly answer: unknown;
}

/** Hosts in memory that form a cluster over a simulated network. Time passes only by `time.run()` and {@link during}. */
export class MemoryCluster {
  readonly time = new ClusterTime();
  readonly features: readonly ClusterFeature[];
  readonly random: Random;
  readonly network: MemoryNetwork;
  readonly hosts: MemoryHost[] = [];
  readonly wireguard = new MemoryWireguard(this);
  /** Returns further drivers for a daemon that starts. */
  driversOf: (host: MemoryHost) => Partial<Pick<ControllerParts, "drivers" | "ipamDrivers">> = () => ({});
  /** What the nodes logged. */
  readonly log: string[] = [];
  /** Fires when a manager has answered, also if the answer gets lost. */
  readonly exchanges = new Events<Exchange>();
  /** The largest packets between two hosts, in bytes, by {@link pairOf}. Undefined if a firewall drops echoes. */
  readonly mtus = new Map<string, number | undefined>();
  /** The directions in which packets are dropped, each as "FROM TO". */
  readonly #cuts = new Set<string>();
  readonly #blocked = new Set<MemoryHost>();
  readonly #brokenConnections = new Set<() => void>();

  constructor(seed: string | number, features: readonly ClusterFeature[] = [serviceFeature, policyFeature]) {
    this.features = features;
    this.random = typeof seed === "string" ? seededRandom(seed) : quickRandom(seed);
    this.network = new MemoryNetwork(this.time, this.random, { delay: [1, 5] });
    this.network.partition((from, to) => this.#drops(from.address, to.address));
  }

  /** Lets the time pass until `work` has ended, and returns its result. Throws after 100 s of virtual time. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const watch = () => {
      isDone = true;
    };
    work.then(watch, watch);
    for (let steps = 0; !isDone; steps++) {
      if (steps > 10_000) throw new Error(`not done after ${this.time.monotonic()} ms`);
      await this.time.run(10);
    }
    return work;
  }

  /** Starts a host. The first one creates the cluster, the others join it at the first one with `role`. */
  async add(role: Role = "worker"): Promise<MemoryHost> {
    const host = new MemoryHost(this, this.hosts.length + 1);
    this.hosts.push(host);
    await this.during(host.start());
    const { node } = host;
    const [first] = this.hosts;
    if (first === undefined || first === host)
      await this.during(
        node.create({ pools: [], dataPort: 4789, gossipPort: 7946, advertise: host.address }),
      );
    else {
      const token = first.node.manager.authority.joinToken(role);
      const manager = { host: first.address, port: 2377 };
      await this.during(node.join({ token, manager, advertise: host.address }));
    }
    return host;
  }

  hostAt(address: string): MemoryHost | undefined {
    return this.hosts.find((host) =>
      isInTunnel(address) ? this.wireguard.has(host, address) : host.address === address,
    );
  }

  /** Returns the address from which a host sends to another one. */
  sourceOf(host: MemoryHost, to: string): IpAddress {
    if (!isInTunnel(to)) return host.address;
    return (host.isUp ? host.node.records.own?.address : undefined) ?? host.address;
  }

  /** Whether packets between two hosts are dropped in at least one direction, so that no connection works. */
  isCut(one: IpAddress, other: IpAddress): boolean {
    return this.#drops(one, other) || this.#drops(other, one);
  }

  /** Whether a host can have a connection to the managers' port of another host at `address`, or to its own. */
  canCall(from: MemoryHost, to: MemoryHost, address: string = to.address): boolean {
    if (isInTunnel(address)) return !this.isCut(this.sourceOf(from, address), parseAddress(address));
    return (
      !this.#blocked.has(from) && !this.isCut(from.address, to.address) && this.wireguard.reaches(from, to)
    );
  }

  /** Drops the packets between two hosts. With `oneWay`, datagrams from `other` to `one` still arrive. Connections fail either way. */
  cut(one: MemoryHost, other: MemoryHost, { oneWay = false } = {}): void {
    this.#cuts.add(`${one.address} ${other.address}`);
    if (!oneWay) this.#cuts.add(`${other.address} ${one.address}`);
    this.breakConnections();
  }

  /** Lets a host's connections to the managers' port fail, also those to its own manager. Gossip and etcd go on. */
  block(host: MemoryHost): void {
    this.#blocked.add(host);
    this.breakConnections();
  }

  /** Ends all cuts and blocks. */
  heal(): void {
    this.#cuts.clear();
    this.#blocked.clear();
  }

  /** Returns what a host finds out about the size of packets on a path, in bytes; see {@link mtus}. */
  pathMtu({ from, to, linkMtu }: Path): number | undefined {
    const pair = pairOf(from, to);
    return this.mtus.has(pair) ? this.mtus.get(pair) : linkMtu;
  }

  /** Ends the connections to managers that a cut or a crash interrupts. */
  breakConnections(): void {
    for (const end of [...this.#brokenConnections]) end();
  }

  /** Calls `end` when connections may have broken, until the returned function is called. */
  onBreak(end: () => void): () => void {
    this.#brokenConnections.add(end);
    return () => this.#brokenConnections.delete(end);
  }

  #drops(from: IpAddress, to: IpAddress): boolean {
    if (isInTunnel(to)) {
      const sender = this.hostAt(from);
      return sender === undefined || this.wireguard.carry(sender, from, to) === undefined;
    }
    if (this.hostAt(from)?.isOn === false || this.hostAt(to)?.isOn === false) return true;
    return this.#cuts.size > 0 && this.#cuts.has(`${from} ${to}`);
  }
}

/** Returns a key for two hosts by their addresses, in any order. */
export function pairOf(one: IpAddress, other: IpAddress): string {
  return [one, other].sort().join(" ");
}
