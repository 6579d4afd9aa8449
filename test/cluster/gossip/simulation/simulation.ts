import {
  type ClusterDelegate,
  type GossipEnv,
  Keyring,
  type Member,
  type MemberRecord,
  Membership,
  type SocketAddress,
  type Transport,
} from "../../../../src/cluster/gossip/index.ts";
import { versionBytes } from "../../../../src/cluster/gossip/membership/versions.ts";
import { randomBelow } from "../../../../src/cluster/gossip/random.ts";
import { addressToBytes, type IpAddress, parseAddress, type Random } from "../../../../src/core/index.ts";
import { MemoryNetwork, type TrafficCounters } from "./memory-network.ts";
import { gossipProfiles } from "./profiles.ts";
import { curveStep, fractions, median, type SimulationInit, type SimulationResult } from "./results.ts";
import { seededRandom } from "./seeded-random.ts";
import { VirtualTimers } from "./virtual-timers.ts";

/** When the first metadata update is published, and the gap between updates, in simulated ms. */
const firstUpdate = 10_000;
const updateGap = 5_000;
const maxUpdates = 5;
/** One node is killed this long before the simulation ends, in virtual ms. */
const deathBefore = 25_000;

interface Node {
  readonly name: string;
  readonly membership: Membership;
  readonly transport: Transport & { readonly traffic: TrafficCounters };
  meta: Uint8Array;
}

/** Propagation of one event: when each other node received it, in ms after `startedAt`. */
interface Propagation {
  readonly subject: string;
  readonly startedAt: number;
  readonly times: number[];
}

/** Simulates a whole gossip cluster in one process, using virtual time. */
export function simulate(init: SimulationInit): SimulationResult {
  const started = performance.now();
  const simulation = new Simulation(init);
  const result = simulation.run();
  return { ...result, realSeconds: (performance.now() - started) / 1000 };
}

class Simulation {
  readonly #init: SimulationInit;
  readonly #timers = new VirtualTimers();
  readonly #random: Random;
  readonly #network: MemoryNetwork;
  readonly #nodes: Node[] = [];
  #update: Propagation | undefined;
  #death: Propagation | undefined;
  #falseDeaths = 0;

  constructor(init: SimulationInit) {
    this.#init = init;
    this.#random = seededRandom(init.seed);
    const { loss, duplication, delay } = init;
    this.#network = new MemoryNetwork(this.#timers, this.#random, { loss, duplication, delay });
  }

  run(): Omit<SimulationResult, "realSeconds"> {
    const { nodes, seconds } = this.#init;
    this.#start();
    const end = seconds * 1000;
    const deathAt = end - deathBefore;
    const updates: Propagation[] = [];
    for (let at = firstUpdate; at + updateGap <= deathAt && updates.length < maxUpdates; at += updateGap) {
      this.#timers.advance(at - this.#timers.monotonic());
      updates.push(this.#makeUpdate(updates.length));
    }
    this.#timers.advance(deathAt - this.#timers.monotonic());
    const traffic = this.#traffic();
    const death = this.#kill();
    this.#timers.advance(end - this.#timers.monotonic());
    const others = nodes - 1;
    return {
      init: this.#init,
      updates: updates.length,
      complete: updates.filter(({ times }) => times.length === others).length,
      convergence: fractions.map((fraction) => timeToReach(updates, fraction, others)),
      curve: curveOf(updates, others),
      bytesPerNodeSecond: (1000 * traffic.bytes) / nodes / deathAt,
      packetsPerNodeSecond: (1000 * traffic.packets) / nodes / deathAt,
      falseSuspicions: traffic.failedProbes,
      falseDeaths: this.#falseDeaths,
      detection: {
        first: death.times[0],
        half: death.times[Math.ceil(others / 2) - 1],
        all: death.times[others - 1],
      },
    };
  }

  /** Starts all nodes with a full member list, because joining is not being measured. */
  #start(): void {
    const { nodes, profile } = this.#init;
    const records = Array.from({ length: nodes }, (_, i) => recordOf(i));
    const keyring = this.#init.encrypt ? new Keyring([Buffer.alloc(32, this.#init.seed)]) : undefined;
    for (const record of records) {
      const transport = this.#network.transport(record);
      const node: Node = {
        name: record.name,
        transport,
        meta: record.meta,
        membership: new Membership({
          name: record.name,
          transport,
          environment: this.#environment(),
          profile: gossipProfiles[profile],
          keyring,
          delegate: this.#delegate(() => node.meta),
        }),
      };
      this.#nodes.push(node);
      node.membership.start(records);
    }
  }

  #environment(): GossipEnv {
    return { timers: this.#timers, random: this.#random, log: { warn: () => {}, info: () => {} } };
  }

  #delegate(meta: () => Uint8Array): ClusterDelegate {
    return {
      meta,
      received: () => {},
      broadcasts: () => [],
      localState: () => new Uint8Array(0),
      mergeState: () => {},
      joined: () => {},
      gone: (member) => this.#recordDeath(member),
      updated: (member) => record(this.#update, member, this.#timers.monotonic()),
    };
  }

  #recordDeath(member: Member): void {
    if (member.name === this.#death?.subject) record(this.#death, member, this.#timers.monotonic());
    else this.#falseDeaths++;
  }

  /** Changes a random node's metadata and starts tracking its propagation. */
  #makeUpdate(index: number): Propagation {
    const node = this.#randomNode();
    this.#update = { subject: node.name, startedAt: this.#timers.monotonic(), times: [] };
    node.meta = Buffer.from(`update ${index}`);
    node.membership.updateMeta();
    return this.#update;
  }

  #kill(): Propagation {
    const node = this.#randomNode();
    this.#death = { subject: node.name, startedAt: this.#timers.monotonic(), times: [] };
    void node.membership.close(); // resolves immediately in memory
    return this.#death;
  }

  #randomNode(): Node {
    const node = this.#nodes[randomBelow(this.#random, this.#nodes.length)];
    if (node === undefined) throw new RangeError("a simulation needs nodes");
    return node;
  }

  #traffic() {
    const sum = { bytes: 0, packets: 0, failedProbes: 0 };
    for (const { transport, membership } of this.#nodes) {
      const { packetBytesSent, streamBytesSent, packetsSent } = transport.traffic;
      sum.bytes += packetBytesSent + streamBytesSent;
      sum.packets += packetsSent;
      sum.failedProbes += membership.counters.failedProbes;
    }
    return sum;
  }
}

function record(spread: Propagation | undefined, { name }: Member, now: number): void {
  if (spread?.subject === name) spread.times.push(now - spread.startedAt);
}

/**
 * Returns the median time for an update to reach the given fraction of the other nodes, or undefined if most
 * updates never got that far.
 */
function timeToReach(updates: readonly Propagation[], fraction: number, others: number): number | undefined {
  const wanted = Math.ceil(fraction * others) - 1;
  const times = updates.map(({ times }) => times[wanted] ?? Number.POSITIVE_INFINITY);
  const middle = median(times);
  return middle === Number.POSITIVE_INFINITY ? undefined : middle;
}

function curveOf(updates: readonly Propagation[], others: number): readonly number[] {
  const points: number[] = [];
  for (let at = 0; at <= updateGap; at += curveStep) {
    let known = 0;
    for (const { times } of updates) known += times.filter((time) => time <= at).length;
    points.push(known / others / Math.max(1, updates.length));
  }
  return points;
}

const port = 7946;

function recordOf(index: number): MemberRecord & SocketAddress {
  const address: IpAddress = parseAddress(`10.${index >> 16}.${(index >> 8) & 0xff}.${index & 0xff}`);
  const versions = versionBytes();
  return {
    name: `node-${index}`,
    address,
    addressBytes: addressToBytes(address),
    port,
    meta: new Uint8Array(0),
    state: "alive",
    incarnation: 1,
    versions,
    changedAt: 0,
  };
}
