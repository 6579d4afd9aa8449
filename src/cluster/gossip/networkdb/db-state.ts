import { BroadcastQueue } from "../broadcast-queue.ts";
import type { Cluster } from "../cluster.ts";
import type { GossipEnv } from "../environment.ts";
import { sample } from "../random.ts";
import { RateLimit } from "../rate-limit.ts";
import { BoundedClock } from "./bounded-clock.ts";
import { Counters } from "./counters.ts";
import type { LocalNetwork } from "./local-network.ts";
import { Nodes } from "./nodes.ts";
import type { NetworkDbOptions } from "./options.ts";
import { type Entry, isTombstone } from "./tables.ts";
import { type VisibleEntry, Watchers } from "./watchers.ts";

/**
 * Largest number of corrections that this node sends per second when other nodes make wrong claims about it. Limits
 * the traffic that forged messages can cause.
 */
const refutationsPerSecond = 4096;

/** State that the parts of one network database share. */
export class DbState {
  readonly environment: GossipEnv;
  readonly options: NetworkDbOptions;
  readonly cluster: Cluster;
  readonly nodes = new Nodes();
  /** The networks that this node is on, by id. */
  readonly networks = new Map<string, LocalNetwork>();
  /** Clock of node and network events. */
  readonly networkClock: BoundedClock;
  /** Clock of table events. */
  readonly tableClock: BoundedClock;
  readonly watchers: Watchers;
  readonly counters: Counters;
  /** Node and network events that wait to be sent. They travel in the packets of the membership layer. */
  readonly clusterQueue: BroadcastQueue;
  /** Set once this node has announced that it leaves the cluster. */
  isLeaving = false;
  readonly #refutations: RateLimit;

  constructor(environment: GossipEnv, options: NetworkDbOptions, cluster: Cluster) {
    this.environment = environment;
    this.options = options;
    this.cluster = cluster;
    this.networkClock = new BoundedClock(environment);
    this.tableClock = new BoundedClock(environment);
    this.watchers = new Watchers(environment.log);
    this.counters = new Counters(environment.log, environment.timers);
    this.clusterQueue = new BroadcastQueue(options.maxQueued);
    this.#refutations = new RateLimit(environment.timers, refutationsPerSecond);
  }

  get self(): string {
    return this.cluster.self;
  }

  now(): number {
    return this.environment.timers.monotonic();
  }

  /** Queues a node or network event for the whole cluster, in place of an older one about the same subject. */
  broadcast(subject: string, message: Uint8Array): void {
    if (!this.clusterQueue.add(subject, message)) this.counters.queueOverflows++;
  }

  /**
   * Whether this node may correct another wrong claim about itself now. Counts the correction, or its refusal with
   * `details`.
   */
  mayRefute(details: Readonly<Record<string, string | number>>): boolean {
    if (this.#refutations.take()) {
      this.counters.refuted++;
      return true;
    }
    this.counters.refuse("too-many-refutations", details);
    return false;
  }

  /** Whether callers see an entry: it is not deleted, and its owner is active. */
  isVisible(entry: Entry): boolean {
    if (isTombstone(entry)) return false;
    return entry.owner === this.self || this.nodes.get(entry.owner)?.state === "active";
  }

  /** Returns an entry as watchers see it, or undefined when it is deleted, hidden or owned by this node. */
  visibleToWatchers(entry: Entry | undefined): VisibleEntry | undefined {
    return entry !== undefined && entry.owner !== this.self && this.isVisible(entry) ? entry : undefined;
  }

  /** Returns `count` random elements of `items`, or all of them in random order when there are fewer. */
  sample<T>(items: Iterable<T>, count: number): T[] {
    return sample(this.environment.random, items, count);
  }
}
