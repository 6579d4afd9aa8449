import { X509Certificate } from "node:crypto";
import { setTimeout as realTime } from "node:timers/promises";
import { createSigningRequest } from "../../../src/cluster/identity/index.ts";
import { clusterKey, Manager } from "../../../src/cluster/manager/manager.ts";
import { ClusterNode } from "../../../src/cluster/node/cluster-node.ts";
import type { NodeNetwork } from "../../../src/cluster/node/node-network.ts";
import { nativeDriverNames } from "../../../src/cnm/controller-options.ts";
import { Controller } from "../../../src/cnm/index.ts";
import {
  type Clock,
  type Id,
  type IpAddress,
  parseAddress,
  parseInterfaceAddress,
  parsePrefix,
  type Random,
  WeftError,
} from "../../../src/core/index.ts";
import { MemoryNetwork } from "../../../src/gossip/index.ts";
import { FolderStore, type Store, type Transaction } from "../../../src/store/index.ts";
import { seededRandom } from "../../cnm/deterministic.ts";
import { HeldLedger } from "../../cnm/held-ledger.ts";
import { TwinFacts, TwinKernel } from "../../cnm/twin/twin-host.ts";
import { twinBase } from "../../cnm/world.ts";
import { VirtualTime } from "../../gossip/networkdb/virtual-time.ts";

/** Hosts in memory that form a cluster over a simulated network. Time passes only by {@link run}. */
export class MemoryCluster {
  readonly time = new VirtualTime();
  readonly random: Random;
  readonly network: MemoryNetwork;
  readonly hosts: MemoryHost[] = [];
  /** What the nodes logged. */
  readonly log: string[] = [];
  /** The largest packets between two hosts, in bytes, by {@link pairOf}. Undefined if a firewall drops echoes. */
  readonly mtus = new Map<string, number | undefined>();
  #cuts = new Set<string>();
  #brokenConnections = new Set<() => void>();

  constructor(seed: string) {
    this.random = seededRandom(seed);
    this.network = new MemoryNetwork(this.time, this.random, { delay: [1, 5] });
    this.network.partition((from, to) => this.isCut(from.address, to.address));
  }

  /** Lets the time pass until `work` has ended, and returns its result. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const watch = () => {
      isDone = true;
    };
    work.then(watch, watch);
    for (let steps = 0; !isDone; steps++) {
      if (steps > 10_000) throw new Error(`not done after ${this.time.monotonic()} ms`);
      if (steps > 200) await realTime(1); // other threads make the keys, and a busy machine lets them wait
      await this.time.run(10);
    }
    return work;
  }

  /** Starts a host. The first one creates the cluster, the others join it. */
  async add(): Promise<MemoryHost> {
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
      const token = first.node.manager.joinToken("worker");
      const manager = { host: first.address, port: 2377 };
      await this.during(node.join({ token, manager, advertise: host.address }));
    }
    return host;
  }

  isCut(one: IpAddress, other: IpAddress): boolean {
    return this.#cuts.has(pairOf(one, other));
  }

  cut(one: MemoryHost, other: MemoryHost): void {
    this.#cuts.add(pairOf(one.address, other.address));
    this.breakConnections();
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Ends the connections to the manager that a cut or a crash interrupts. */
  breakConnections(): void {
    for (const end of [...this.#brokenConnections]) end();
  }

  /** Calls `end` when connections may have broken, until the returned function is called. */
  onBreak(end: () => void): () => void {
    this.#brokenConnections.add(end);
    return () => this.#brokenConnections.delete(end);
  }
}

/** Returns a key for two hosts by their addresses, in any order. */
export function pairOf(one: IpAddress, other: IpAddress): string {
  return [one, other].sort().join(" ");
}

/** A host in memory. */
export class MemoryHost {
  readonly name: string;
  readonly address: IpAddress;
  readonly kernel = new TwinKernel();
  /** Whether another program of the host uses the port of the gossip. */
  isGossipPortTaken = false;
  /** Whether the host's store refuses all writes. */
  isDiskFull = false;
  readonly #cluster: MemoryCluster;
  readonly #base;
  #node: ClusterNode | undefined;
  #controller: Controller | undefined;
  #store: Store | undefined;
  #die: () => Promise<void> = async () => {};

  constructor(cluster: MemoryCluster, number: number) {
    this.#cluster = cluster;
    this.name = `host${number}`;
    this.address = parseAddress(`192.0.2.${number}`);
    const facts = new TwinFacts(this.kernel, "nameserver 192.0.2.53\n");
    facts.ownAddresses = [{ address: this.address }];
    facts.subnets = [{ subnet: parsePrefix("192.0.2.0/24"), link: "eth0", joined: true }];
    facts.addresses.set("eth0", [parseInterfaceAddress(`${this.address}/24`)]);
    this.#base = twinBase(this.kernel, facts);
  }

  get node(): ClusterNode {
    if (this.#node === undefined) throw new Error(`${this.name} is down`);
    return this.#node;
  }

  get controller(): Controller {
    if (this.#controller === undefined) throw new Error(`${this.name} is down`);
    return this.#controller;
  }

  get isUp(): boolean {
    return this.#node !== undefined;
  }

  /** The manager's records. They exist also while the host is down. */
  get managerStore(): Store {
    if (this.#store === undefined) throw new Error(`${this.name} never started`);
    return new FolderStore(this.#store, "manager/");
  }

  async start(): Promise<void> {
    const base = await this.#base.open();
    const parts = { ...base, store: new DiskStore(base.store, () => this.isDiskFull) };
    const { time, random } = this.#cluster;
    const clock = virtualClock(time);
    const write = (fields: Readonly<Record<string, unknown>>, message: string) =>
      this.#cluster.log.push(
        `${time.monotonic()} ${this.name}: ${message} ${String(fields.what ?? "")} ${fields.err ?? ""}`,
      );
    const log = { debug: () => {}, info: write, warn: write, error: write };
    const { hostNetnsPath } = this.#base;
    const node = new ClusterNode({
      root: "/not/there",
      ...parts,
      clock,
      random,
      log,
      network: this.#network(),
    });
    const controller = await Controller.assemble(
      {
        ...parts,
        root: this.#base.root,
        hostNetnsPath,
        held: new HeldLedger().handlers([...parts.held, node.overlay.announcer]),
        drivers: [...nativeDriverNames],
        overlay: node.overlay,
        ipamDrivers: [node.overlay.reserve],
        defaultAddressPools: [],
        hostId: this.name,
        selfRepair: false,
        clock,
        random,
        keepBridgeNetfilter: true,
        onClose: [],
        onPurge: [],
      },
      (event) => write({ what: event.event, err: "error" in event ? event.error : "" }, "event"),
    );
    node.start(controller);
    this.#store = parts.store;
    this.#node = node;
    this.#controller = controller;
    this.#die = () => base.die();
  }

  /** Ends the daemon without any preparation. The kernel's objects and the records stay. */
  async kill(): Promise<void> {
    const node = this.node;
    this.#node = undefined;
    this.#controller = undefined;
    this.#cluster.breakConnections();
    await this.#cluster.during(node.close());
    await this.#die();
  }

  #network(): NodeNetwork {
    const cluster = this.#cluster;
    const { time } = cluster;
    const hostAt = (address: string) => cluster.hosts.find((host) => host.address === address);
    const managerFor = (address: string): Manager => {
      const host = address === "127.0.0.1" ? this : hostAt(address);
      if (
        host?.isUp !== true ||
        host.managerStore.get(clusterKey) === undefined ||
        cluster.isCut(this.address, host.address)
      )
        throw new WeftError("MANAGER_UNREACHABLE", `no manager answers at ${address}`);
      return new Manager(host.managerStore, virtualClock(time), cluster.random);
    };
    return {
      timers: time,
      openTransport: async (address) => {
        if (this.isGossipPortTaken) throw new WeftError("PORT_IN_USE", `port ${address.port} is in use`);
        return cluster.network.transport(address);
      },
      pathMtu: async ({ from, to, linkMtu }) => {
        await delay(time, 1);
        const pair = pairOf(from, to);
        return cluster.mtus.has(pair) ? cluster.mtus.get(pair) : linkMtu;
      },
      serve: async () => ({ port: 0, setTls: () => {}, close: async () => {} }),
      join: async (manager, Token, Node) => {
        const { key, request: SigningRequest } = await createSigningRequest();
        const at = managerFor(manager.host);
        const joined = await at.join({ Token, SigningRequest, Node });
        return {
          cluster: joined.Cluster as Id, // ids of newId()
          node: joined.Node as Id,
          credentials: { certificate: joined.Certificate, key, ca: at.cluster.ca },
        };
      },
      connect: ({ manager: { host }, node, credentials }) => ({
        records: (signal) => this.#records(() => managerFor(host), node, signal),
        assignAddresses: async (network, request) => {
          await delay(time, 1);
          const answer = await managerFor(host).assignAddresses(node, network, request);
          await delay(time, 1);
          managerFor(host); // the answer is lost if the connection is cut meanwhile
          return answer;
        },
        status: async () => ({ HasQuorum: true, Restored: managerFor(host).info().restored ?? 0 }),
        certifyEtcd: async (request) => managerFor(host).certifyEtcd(node, request),
        sendLogs: async (batch) => managerFor(host).services.logs.take(node, batch),
        reportTasks: async (reports) => managerFor(host).services.report(node, reports),
        update: async (facts) => managerFor(host).updateFacts(node, facts),
        renew: async (request) => {
          if (Date.parse(new X509Certificate(credentials.certificate).validTo) < virtualClock(time).now())
            throw new WeftError("CERTIFICATE_REFUSED", "the node's certificate has expired");
          return managerFor(host).renew({ id: node }, request);
        },
        leave: async () => managerFor(host).removeNode(node),
      }),
    };
  }

  async *#records(managerNow: () => Manager, node: Id, signal: AbortSignal) {
    const reach = () => {
      if (managerNow().isRemoved(node)) throw new WeftError("NODE_REMOVED", `${this.name} was removed`);
    };
    const broken = new AbortController();
    const forget = this.#cluster.onBreak(() => {
      try {
        reach();
      } catch (error) {
        broken.abort(error);
      }
    });
    try {
      reach();
      yield* managerNow().follow(node, AbortSignal.any([signal, broken.signal]));
      broken.signal.throwIfAborted();
    } finally {
      forget();
    }
  }
}

/** A store on a disk that can be full. */
class DiskStore extends FolderStore {
  readonly #isFull: () => boolean;

  constructor(store: Store, isFull: () => boolean) {
    super(store, "disk/");
    this.#isFull = isFull;
  }

  override async transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    if (this.#isFull()) throw new WeftError("DISK_FULL", "the disk is full");
    return super.transact(work);
  }
}

function delay(time: VirtualTime, ms: number): Promise<void> {
  return new Promise((resolve) => {
    time.after(ms, resolve);
  });
}

function virtualClock(time: VirtualTime): Clock {
  return {
    now: () => 1_800_000_000_000 + Math.floor(time.monotonic()),
    monotonic: () => time.monotonic(),
    sleep: (ms, signal) =>
      new Promise((resolve, reject) => {
        const abort = () => {
          cancel();
          reject(signal?.reason);
        };
        const cancel = time.after(ms, () => {
          signal?.removeEventListener("abort", abort);
          resolve();
        });
        signal?.addEventListener("abort", abort, { once: true });
      }),
  };
}
