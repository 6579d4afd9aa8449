import type { Gossip } from "../src/cluster/gossip/index.ts";
import { macFromIpv4, parseIpv4 } from "../src/core/index.ts";
import { addressOf, GossipCluster, idOf, network } from "../test/cluster/gossip/gossip-cluster.ts";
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

/** Simulates a cluster where every node has an endpoint on one network, at 0% and 25% packet loss. */
export async function clusterGossip(): Promise<readonly ClusterGossipFigures[]> {
  const cluster = new GossipCluster(nodeCount);
  const { time } = cluster;
  const nodes = Array.from({ length: nodeCount }, (_, number) =>
    cluster.start(number, { [idOf(number)]: endpointOf(number) }),
  );
  // Seed the replicas directly, which saves two million signature checks.
  const states = nodes.flatMap(({ replica }) => replica.scopes.flatMap((scope) => replica.states(scope)));
  for (const { replica } of nodes) for (const state of states) replica.put(state);
  await time.run(2000);

  const figures: ClusterGossipFigures[] = [];
  for (const loss of [0, 0.25]) {
    cluster.wire.conditions.loss = loss;
    const sent = () => cluster.sent().bytes;
    const before = sent();
    await time.run(idleSeconds * 1000);
    const idleBytes = (sent() - before) / nodeCount / idleSeconds;
    const delays: number[] = [];
    for (let i = 0; i < newEndpoints; i++)
      delays.push(...(await spread(cluster, nodes, i * 7, `${loss}/${i}`)));
    const [half, most, all] = [0.5, 0.99, 1].map((share) => quantile(delays, share));
    figures.push({ nodes: nodeCount, loss, half: half ?? 0, most: most ?? 0, all: all ?? 0, idleBytes });
  }
  for (const node of nodes) await node.close();
  return figures;
}

/** Publishes an endpoint from one node. Returns the propagation delay to each other node, in ms. */
async function spread(
  cluster: GossipCluster,
  nodes: readonly Gossip[],
  publisher: number,
  key: string,
): Promise<readonly number[]> {
  const { time } = cluster;
  const start = time.monotonic();
  const delays = nodes.map(() => Number.POSITIVE_INFINITY);
  cluster.onChange = (node) => {
    if (!Number.isFinite(delays[node]) && nodes[node]?.entriesOf(network, idOf(publisher))?.has(key))
      delays[node] = time.monotonic() - start;
  };
  nodes[publisher]?.set(network, key, endpointOf(nodeCount));
  await time.run(spreadMs);
  return delays.filter((_, node) => node !== publisher);
}

export function clusterGossipTable(figures: readonly ClusterGossipFigures[]): readonly string[] {
  const seconds = (ms: number) => `${(ms / 1000).toFixed(2)} s`;
  return figures.map(
    ({ nodes, loss, half, most, all, idleBytes }) =>
      `${nodes} nodes, ${loss * 100}% loss: a new endpoint reaches 50% of nodes in ${seconds(half)}, 99% in ${seconds(most)}, all in ${seconds(all)}; an idle node sends ${(idleBytes / 1000).toFixed(1)} kB/s`,
  );
}

/** Builds a table entry in the format written by `EndpointGossip.publish()`. */
function endpointOf(number: number): string {
  const address = addressOf(nodeCount + number);
  const macAddress = macFromIpv4(parseIpv4(address));
  const endpoint = {
    names: [`box${number}`],
    addresses: [address],
    macAddress,
    vtep: addressOf(number),
    epoch: "0".repeat(16),
  };
  return JSON.stringify(endpoint);
}
