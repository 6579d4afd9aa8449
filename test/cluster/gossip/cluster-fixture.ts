import {
  type ClusterDelegate,
  type Member,
  Membership,
  type MembershipInit,
  type SocketAddress,
} from "../../../src/cluster/gossip/index.ts";
import { parseAddress, type Random } from "../../../src/core/index.ts";
import { MemoryNetwork, type NetworkConditions } from "./simulation/memory-network.ts";
import { seededRandom } from "./simulation/seeded-random.ts";
import { VirtualTimers } from "./simulation/virtual-timers.ts";

/** A gossip cluster on an in-memory network with virtual time. Deterministic for a given seed. */
export class TestCluster {
  readonly timers = new VirtualTimers();
  readonly random: Random;
  readonly network: MemoryNetwork;
  readonly nodes = new Map<string, TestNode>();
  #addresses = 0;

  constructor(seed = 1, conditions: Partial<NetworkConditions> = { delay: [1, 10] }) {
    this.random = seededRandom(seed);
    this.network = new MemoryNetwork(this.timers, this.random, conditions);
  }

  /** Starts a node. Reusing a name replaces that node and, by default, keeps its address. */
  start(
    name: string,
    init: Partial<MembershipInit> = {},
    address?: string,
    beforeStart: (membership: Membership) => void = () => {},
  ): TestNode {
    const socketAddress: SocketAddress =
      address === undefined && this.nodes.has(name)
        ? this.node(name).socketAddress
        : { address: parseAddress(address ?? `10.0.0.${++this.#addresses}`), port: 7946 };
    const node = new TestNode(this, name, socketAddress, init);
    this.nodes.set(name, node);
    beforeStart(node.membership);
    node.membership.start();
    return node;
  }

  node(name: string): TestNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`no node ${name}`);
    return node;
  }

  /** Starts `count` nodes named n1, n2, etc. Each joins through the first. */
  async startMany(count: number, init: Partial<MembershipInit> = {}): Promise<readonly TestNode[]> {
    const nodes: TestNode[] = [];
    for (let i = 1; i <= count; i++) {
      const node = this.start(`n${i}`, init);
      const [first] = nodes;
      if (first !== undefined) await this.settle(node.membership.join([first.socketAddress]));
      nodes.push(node);
    }
    return nodes;
  }

  /** Advances the clock by `ms`, flushing pending promises every 50 ms. */
  async run(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 50) {
      this.timers.advance(Math.min(50, left));
      await new Promise(setImmediate);
    }
  }

  /** Advances the clock until the promise settles. Times out after five virtual minutes. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = () => {
      isSettled = true;
    };
    promise.then(settled, settled);
    for (let i = 0; i < 30_000 && !isSettled; i++) {
      this.timers.advance(10);
      await new Promise(setImmediate);
    }
    if (!isSettled) throw new Error("the promise did not settle within five virtual minutes");
    return promise;
  }

  /** Advances the clock until `isDone` returns true. Throws after `ms`. */
  until(what: string, isDone: () => boolean, ms: number): void {
    if (!this.timers.advanceUntil(isDone, ms))
      throw new Error(`not reached within ${ms} virtual ms: ${what}`);
  }

  close(): void {
    for (const { membership } of this.nodes.values()) void membership.close(); // resolves immediately in memory
  }
}

/** A gossip node that records the membership events and messages it receives. */
export class TestNode {
  readonly membership: Membership;
  readonly socketAddress: SocketAddress;
  readonly events: string[] = [];
  readonly received: string[] = [];
  readonly warnings: string[] = [];
  meta: Uint8Array = new Uint8Array(0);
  /** User messages queued for the next broadcast. */
  outbox: Uint8Array[] = [];

  constructor(
    cluster: TestCluster,
    name: string,
    socketAddress: SocketAddress,
    init: Partial<MembershipInit>,
  ) {
    this.socketAddress = socketAddress;
    this.membership = new Membership({
      name,
      transport: cluster.network.transport(socketAddress),
      environment: {
        timers: cluster.timers,
        random: cluster.random,
        log: { warn: (message) => this.warnings.push(message), info: () => {} },
      },
      delegate: this.#delegate(),
      ...init,
    });
  }

  /** Returns this node's view of each member's state, by name. */
  view(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.membership.allNodes().map(({ name, state }) => [name, state]));
  }

  /** Whether this node's member list is exactly `names`, all alive. */
  sees(names: readonly string[]): boolean {
    const members = this.membership.members();
    return (
      members.length === names.length &&
      names.every((name) => this.membership.member(name)?.state === "alive")
    );
  }

  stateOf(name: string): string | undefined {
    return this.membership.member(name)?.state;
  }

  kill(): void {
    void this.membership.close(); // resolves immediately in memory
  }

  #delegate(): ClusterDelegate {
    const record = (what: string) => (member: Member) => this.events.push(`${what} ${member.name}`);
    return {
      meta: () => this.meta,
      received: (bytes) => this.received.push(Buffer.from(bytes).toString()),
      broadcasts: () => this.outbox.splice(0),
      localState: () => Buffer.from(`state of ${this.membership.self}`),
      mergeState: (bytes, join) => this.events.push(`merged ${Buffer.from(bytes)}${join ? " joining" : ""}`),
      joined: record("joined"),
      gone: record("gone"),
      updated: record("updated"),
    };
  }
}
