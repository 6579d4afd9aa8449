import type { Cluster, Member, MemberState } from "../../../../src/cluster/gossip/cluster.ts";
import type { GossipLog } from "../../../../src/cluster/gossip/environment.ts";
import { NetworkDb, type NetworkDbOptions } from "../../../../src/cluster/gossip/networkdb/index.ts";
import { randomBelow, randomFraction } from "../../../../src/cluster/gossip/random.ts";
import { parseAddress, type Random } from "../../../../src/core/index.ts";
import { seededRandom } from "../simulation/seeded-random.ts";
import { VirtualTime } from "../simulation/virtual-time.ts";

/** Faults and delays of packets. Streams lose nothing, but a partition stops them. */
export interface NetworkConditions {
  /** Share of packets that are lost or arrive twice, 0 to 1. */
  readonly loss: number;
  readonly duplication: number;
  /** Range of the random delay of each packet, in ms. Packets may overtake each other. */
  readonly delay: readonly [least: number, most: number];
}

export const goodConditions: NetworkConditions = { loss: 0, duplication: 0, delay: [0.2, 1] };

/** Limit of a packet in bytes, as in a membership layer without encryption. */
const packetLimit = 1400;
const gossipInterval = 200;
const pushPullInterval = 30_000;
/** Time until a node notices that another one is unreachable, and that it is reachable again, in ms. */
const failureDetection: readonly [number, number] = [3_000, 6_000];
const recoveryDetection: readonly [number, number] = [500, 3_000];
const streamTimeout = 10_000;

/** A node from its start until it is killed: its database and its view of the other nodes. */
export interface FakeNode {
  readonly name: string;
  readonly db: NetworkDb;
  readonly port: number;
  /** State of the other nodes as this node sees them. */
  readonly view: Map<string, MemberState>;
  isUp: boolean;
}

/**
 * Databases on a simulated membership layer and virtual time. A node notices after a while which other nodes it can
 * reach. User messages and push/pulls are exchanged as in memberlist. One seed determines the whole run.
 */
export class FakeCluster {
  readonly time = new VirtualTime();
  readonly random: Random;
  readonly nodes = new Map<string, FakeNode>();
  /** How far the wall clock of a node is ahead, in ms; 0 by default. */
  readonly clockErrors = new Map<string, number>();
  readonly warnings: string[] = [];
  conditions: NetworkConditions = goodConditions;
  /** The latest packets, for tests that inspect or replay them. */
  readonly recorded: { readonly to: string; readonly bytes: Uint8Array }[] = [];
  /** The part of the partitioned network in which a node is; 0 by default. */
  readonly #parts = new Map<string, number>();
  readonly #options: Partial<NetworkDbOptions>;
  #ports = 7946;

  constructor(seed: number, options: Partial<NetworkDbOptions> = {}) {
    this.random = seededRandom(seed);
    this.#options = options;
  }

  /** Starts a node, or restarts it without its data. It joins through `seed` if that node is up. */
  start(name: string, seed?: string, port = this.nodes.get(name)?.port ?? this.#ports++): FakeNode {
    const log: GossipLog = {
      info: () => {},
      warn: (message, facts) => this.warnings.push(`${message} ${JSON.stringify(facts)}`),
    };
    const wallClock = () => Date.UTC(2026, 0) + this.time.monotonic() + (this.clockErrors.get(name) ?? 0);
    const db = new NetworkDb(
      { timers: this.time, random: seededRandom(randomBelow(this.random, 2 ** 32)), log, wallClock },
      this.#options,
    );
    const node: FakeNode = { name, db, port, view: new Map(), isUp: true };
    this.nodes.set(name, node);
    db.start(this.#clusterOf(node));
    this.#every(node, gossipInterval, () => this.#gossip(node));
    this.#every(node, pushPullInterval, () => this.#pushPull(node, this.#randomPeer(node), false));
    const contact = seed === undefined ? undefined : this.nodes.get(seed);
    if (contact?.isUp) this.#pushPull(node, contact, true);
    for (const other of this.nodes.values()) if (other !== node && other.isUp) this.#updateViews(node, other);
    return node;
  }

  /** Ends a node without an announcement. */
  kill(name: string): void {
    const node = this.node(name);
    node.isUp = false;
    node.db.stop();
    for (const other of this.nodes.values())
      if (other !== node) this.#updateViewWithin(other, node, failureDetection);
  }

  /** A node announces that it leaves, and ends. */
  async leave(name: string): Promise<void> {
    const node = this.node(name);
    node.db.leave();
    await this.time.run(1_000);
    node.isUp = false;
    node.db.stop();
    for (const other of this.nodes.values())
      if (other !== node && other.view.has(name)) this.#setState(other, node, "left");
  }

  /** Partitions the network: nodes reach only nodes of the same part. Nodes that are not listed are in part 0. */
  partition(parts: Readonly<Record<string, number>>): void {
    this.#parts.clear();
    for (const [name, part] of Object.entries(parts)) this.#parts.set(name, part);
    for (const a of this.nodes.values())
      for (const b of this.nodes.values()) if (a !== b) this.#updateView(a, b);
  }

  heal(): void {
    this.partition({});
  }

  node(name: string): FakeNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`no node ${name}`);
    return node;
  }

  db(name: string): NetworkDb {
    return this.node(name).db;
  }

  stop(): void {
    for (const node of this.nodes.values()) node.db.stop();
  }

  reaches(a: FakeNode, b: FakeNode): boolean {
    return a.isUp && b.isUp && this.#isSamePart(a, b);
  }

  #isSamePart(a: FakeNode, b: FakeNode): boolean {
    return (this.#parts.get(a.name) ?? 0) === (this.#parts.get(b.name) ?? 0);
  }

  #clusterOf(node: FakeNode): Cluster {
    const memberOf = (name: string): Member | undefined => {
      const other = this.nodes.get(name);
      const state = name === node.name ? "alive" : node.view.get(name);
      return other === undefined || state === undefined ? undefined : member(other, state);
    };
    return {
      self: node.name,
      members: () =>
        [node.name, ...node.view.keys()].flatMap((name) => {
          const found = memberOf(name);
          return found === undefined || found.state === "dead" || found.state === "left" ? [] : [found];
        }),
      member: memberOf,
      sendPacket: (to, message) => {
        if (message.length > packetLimit) throw new RangeError(`a packet of ${message.length} bytes`);
        this.#packet(node, to.name, message);
      },
      sendReliable: (to, message) => this.#stream(node, to.name, message),
    };
  }

  #packet(from: FakeNode, to: string, message: Uint8Array): void {
    const { loss, duplication } = this.conditions;
    const bytes = message.slice();
    this.recorded.push({ to, bytes });
    if (this.recorded.length > 1_000) this.recorded.shift();
    const copies = randomFraction(this.random) < duplication ? 2 : 1;
    for (let i = 0; i < copies; i++)
      if (randomFraction(this.random) >= loss)
        this.time.after(this.#between(this.conditions.delay), () => {
          const target = this.nodes.get(to);
          if (target?.isUp && this.#isSamePart(from, target)) target.db.received(bytes.slice());
        });
  }

  #stream(from: FakeNode, to: string, message: Uint8Array): Promise<void> {
    const bytes = message.slice();
    return new Promise((resolve, reject) => {
      this.time.after(2 * this.#between(this.conditions.delay), () => {
        const target = this.nodes.get(to);
        if (target === undefined || !this.reaches(from, target)) {
          this.time.after(streamTimeout, () => reject(new Error(`${to} cannot be reached`)));
          return;
        }
        target.db.received(bytes);
        resolve();
      });
    });
  }

  #gossip(node: FakeNode): void {
    for (let i = 0; i < 3; i++) {
      const peer = this.#randomPeer(node);
      if (peer === undefined) return;
      for (const message of node.db.broadcasts(3, packetLimit)) this.#packet(node, peer.name, message);
    }
  }

  #pushPull(node: FakeNode, peer: FakeNode | undefined, join: boolean): void {
    if (peer === undefined || !this.reaches(node, peer)) return;
    this.#setState(node, peer, "alive");
    this.#setState(peer, node, "alive");
    for (const other of this.nodes.values()) {
      if (peer.view.get(other.name) === "alive" && !node.view.has(other.name))
        this.#setState(node, other, "alive");
    }
    const [asked, answered] = [node.db.localState(join), peer.db.localState(join)];
    peer.db.mergeState(asked, join);
    node.db.mergeState(answered, join);
  }

  #randomPeer(node: FakeNode): FakeNode | undefined {
    const seen = [...node.view].filter(([, state]) => state === "alive").map(([name]) => name);
    return this.nodes.get(seen[randomBelow(this.random, seen.length)] ?? "");
  }

  /** Makes two nodes notice each other after a while. */
  #updateViews(a: FakeNode, b: FakeNode): void {
    this.#updateView(a, b);
    this.#updateView(b, a);
  }

  #updateView(node: FakeNode, other: FakeNode): void {
    this.#updateViewWithin(node, other, this.reaches(node, other) ? recoveryDetection : failureDetection);
  }

  #updateViewWithin(node: FakeNode, other: FakeNode, within: readonly [number, number]): void {
    this.time.after(this.#between(within), () => {
      const current = this.nodes.get(other.name);
      if (!node.isUp || current === undefined) return;
      const reaches = this.reaches(node, current);
      if (reaches) this.#setState(node, current, "alive");
      else if (node.view.get(other.name) === "alive") this.#setState(node, current, "dead");
    });
  }

  #setState(node: FakeNode, other: FakeNode, state: MemberState): void {
    if (!node.isUp || node === other || node.view.get(other.name) === state) return;
    node.view.set(other.name, state);
    if (state === "alive") node.db.joined(member(other, state));
    else node.db.gone(member(other, state));
  }

  #between([least, most]: readonly [number, number]): number {
    return least + randomFraction(this.random) * (most - least);
  }

  #every(node: FakeNode, interval: number, task: () => void): void {
    const tick = () => {
      if (!node.isUp) return;
      task();
      this.time.after(interval, tick);
    };
    this.time.after(randomFraction(this.random) * interval, tick);
  }
}

function member({ name, port }: FakeNode, state: MemberState): Member {
  return { name, address: parseAddress("127.0.0.1"), port, meta: new Uint8Array(), state };
}
