import { databaseOptions, membershipProfile } from "../src/cluster/endpoints/endpoint-gossip.ts";
import {
  type GossipEnv,
  Keyring,
  type MemberRecord,
  Membership,
  NetworkDb,
  type Timers,
} from "../src/cluster/gossip/index.ts";
import { encodeMessage } from "../src/cluster/gossip/networkdb/wire/codec.ts";
import { addressToBytes, type IpAddress, macFromIpv4, parseAddress, parseIpv4 } from "../src/core/index.ts";
import { MemoryNetwork } from "../test/cluster/gossip/simulation/memory-network.ts";
import { seededRandom } from "../test/cluster/gossip/simulation/seeded-random.ts";
import { VirtualTime } from "../test/cluster/gossip/simulation/virtual-time.ts";
import { quantile } from "./measure.ts";

export const clusterGossipPart = "cluster-gossip";

/** How fast a new endpoint propagates through a simulated cluster. Times are in simulated ms. */
export interface ClusterGossipFigures {
  readonly nodes: number;
  /** Packet loss rate, from 0 to 1. */
  readonly loss: number;
  /**
   * Time for a new endpoint to reach 50%, 99% and 100% of the other nodes. A node that never receives the
   * update counts as Infinity.
   */
  readonly half: number;
  readonly most: number;
  readonly all: number;
  /** Bytes sent per node per second while the cluster is idle. */
  readonly idleBytes: number;
}

const nodeCount = 1000;
const newEndpoints = 3;
const idleSeconds = 10;
const spreadMs = 1500;

const network = idOf("a", 0);
const table = "endpoints";
const port = 7946;

/** Simulates a cluster where every node has an endpoint on one network, at 0% and 25% packet loss. */
export async function clusterGossip(): Promise<readonly ClusterGossipFigures[]> {
  const time = new VirtualTime();
  const random = seededRandom(7);
  const memoryNet = new MemoryNetwork(time, random, { delay: [1, 5] });
  let ago = 0;
  const timers: Timers = {
    monotonic: () => time.monotonic() - ago,
    after: (delay, task) => time.after(delay, task),
  };
  const environment: GossipEnv = { timers, random, log: { warn: () => {}, info: () => {} } };
  const members = Array.from({ length: nodeCount }, (_, number) => memberOf(number));
  const entries = knownEntries();
  const nodes = members.map((member, number) => {
    const transport = memoryNet.transport(member);
    // The initial updates needn't be broadcast, since peers are seeded with them. Keep the queue short.
    const database = new NetworkDb(environment, { ...databaseOptions, maxQueued: 1 });
    const keyring = new Keyring([Buffer.alloc(32, 1)]);
    const { name } = member;
    const init = { name, transport, environment, keyring, delegate: database, profile: membershipProfile };
    const membership = new Membership(init);
    membership.start(members);
    database.start(membership);
    ago = 60_000; // backdate the join to avoid the initial bulk sync
    void database.joinNetwork(network);
    ago = 0;
    database.create(network, table, idOf("e", number), endpointOf(number));
    for (const message of entries) database.received(message);
    while (database.broadcasts(0, Number.POSITIVE_INFINITY).length > 0); // peers already know about this node
    return { transport, database, membership };
  });
  await time.run(2000);

  const databases = nodes.map(({ database }) => database);
  const figures: ClusterGossipFigures[] = [];
  for (const loss of [0, 0.25]) {
    memoryNet.conditions.loss = loss;
    const sent = () =>
      nodes.reduce(
        (sum, { transport: { traffic } }) => sum + traffic.packetBytesSent + traffic.streamBytesSent,
        0,
      );
    const before = sent();
    await time.run(idleSeconds * 1000);
    const idleBytes = (sent() - before) / nodeCount / idleSeconds;
    const delays: number[] = [];
    for (let i = 0; i < newEndpoints; i++)
      delays.push(...(await spread(time, databases, i * 7, `${loss}/${i}`)));
    const [half, most, all] = [0.5, 0.99, 1].map((share) => quantile(delays, share));
    figures.push({ nodes: nodeCount, loss, half: half ?? 0, most: most ?? 0, all: all ?? 0, idleBytes });
  }
  for (const { database, membership } of nodes) {
    database.stop();
    await membership.close();
  }
  return figures;
}

/** Publishes an endpoint from one node. Returns the propagation delay to each other node, in ms. */
async function spread(
  time: VirtualTime,
  databases: readonly NetworkDb[],
  publisher: number,
  key: string,
): Promise<readonly number[]> {
  const start = time.monotonic();
  const delays = databases.map(() => Number.POSITIVE_INFINITY);
  const unwatch = databases.map((database, node) =>
    database.watch({ table }, (change) => {
      if (change.key === key) delays[node] = time.monotonic() - start;
    }),
  );
  databases[publisher]?.create(network, table, key, endpointOf(nodeCount));
  await time.run(spreadMs);
  for (const stop of unwatch) stop();
  return delays.filter((_, node) => node !== publisher);
}

export function clusterGossipTable(figures: readonly ClusterGossipFigures[]): readonly string[] {
  const seconds = (ms: number) => `${(ms / 1000).toFixed(2)} s`;
  return figures.map(
    ({ nodes, loss, half, most, all, idleBytes }) =>
      `${nodes} nodes, ${loss * 100}% loss: a new endpoint reaches 50% of nodes in ${seconds(half)}, 99% in ${seconds(most)}, all in ${seconds(all)}; an idle node sends ${(idleBytes / 1000).toFixed(1)} kB/s`,
  );
}

/**
 * Builds the bulk-sync messages that seed a node with all endpoints in the cluster. The entries are up to
 * date, so the nodes that own them don't broadcast corrections.
 */
function knownEntries(): readonly Uint8Array[] {
  const numbers = Array.from({ length: nodeCount }, (_, number) => number);
  const joins = numbers.map((number) =>
    encodeMessage({ kind: "network", change: "join", time: 100, node: idOf("d", number), network }),
  );
  const endpoints = numbers.map((number) => {
    const [node, key, value] = [idOf("d", number), idOf("e", number), endpointOf(number)];
    return encodeMessage({
      kind: "table",
      change: "create",
      time: 1,
      node,
      network,
      table,
      key,
      value,
      residualSeconds: 0,
    });
  });
  return [0, 1].map((number) => {
    const payload = encodeMessage({ kind: "compound", parts: [...joins, ...endpoints] });
    return encodeMessage({
      kind: "bulk-sync",
      time: 1,
      unsolicited: false,
      node: idOf("d", number),
      networks: [network],
      payload,
    });
  });
}

/** Builds a table entry in the format written by `EndpointGossip.publish()`. */
function endpointOf(number: number): Uint8Array {
  const address = addressOf(172, number);
  const macAddress = macFromIpv4(parseIpv4(address));
  const endpoint = {
    names: [`box${number}`],
    addresses: [address],
    macAddress,
    vtep: addressOf(10, number),
    epoch: "0".repeat(16),
  };
  return Buffer.from(JSON.stringify(endpoint));
}

function memberOf(number: number): MemberRecord {
  const address = addressOf(10, number);
  return {
    name: idOf("d", number),
    address,
    addressBytes: addressToBytes(address),
    port,
    meta: new Uint8Array(0),
    state: "alive",
    incarnation: 1,
    versions: Uint8Array.of(1, 5, 2, 0, 0, 0),
    changedAt: 0,
  };
}

function addressOf(first: number, number: number): IpAddress {
  return parseAddress(`${first}.16.${number >> 8}.${number & 255}`);
}

function idOf(kind: string, number: number): string {
  return `${kind}${number}`.padEnd(64, "f");
}
