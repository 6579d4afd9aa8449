import assert from "node:assert/strict";
import fc from "fast-check";
import type { TestCluster, TestNode } from "./cluster-fixture.ts";

export const clusterSize = 6;

/** A node leaves or crashes, possibly during a network partition, and later comes back. */
export interface NodeOutage {
  readonly node: number;
  readonly how: "leave" | "crash";
  readonly ms: number;
  readonly returnsAs: "itself" | "another name" | "another address";
  /** Which side of the partition each node is on. The partition starts before the node goes down. */
  readonly sides: readonly boolean[] | undefined;
  readonly healsBefore: boolean;
}

/** Up to eight consecutive outages. The first node always stays up. */
export const outages: fc.Arbitrary<readonly NodeOutage[]> = fc.array(
  fc.record({
    node: fc.integer({ min: 1, max: clusterSize - 1 }),
    how: fc.constantFrom("leave", "crash"),
    ms: fc.nat(100_000),
    returnsAs: fc.constantFrom("itself", "another name", "another address"),
    sides: fc.option(fc.array(fc.boolean(), { minLength: clusterSize, maxLength: clusterSize }), {
      nil: undefined,
    }),
    healsBefore: fc.boolean(),
  }),
  { minLength: 1, maxLength: 8 },
);

/**
 * Takes a node down, restarts it with `start`, and replaces its entry in `nodes`. `leave` performs a graceful
 * leave.
 */
export async function runOutage(
  cluster: TestCluster,
  nodes: TestNode[],
  { node: index, how, ms, returnsAs, sides, healsBefore }: NodeOutage,
  start: (name: string, address: string) => TestNode,
  leave: (node: TestNode) => Promise<unknown> = ({ membership }) => membership.leave(2000),
): Promise<void> {
  const { network } = cluster;
  const node = nodes[index];
  const [survivor] = nodes;
  assert.ok(node !== undefined && survivor !== undefined);
  if (sides !== undefined) {
    const side = new Map(nodes.map(({ socketAddress }, i) => [socketAddress.address, sides[i]]));
    network.partition((from, to) => side.get(from.address) !== side.get(to.address));
  }
  if (how === "leave") await cluster.settle(leave(node));
  node.kill();
  await cluster.run(ms);
  if (healsBefore) network.heal();
  const serial = cluster.nodes.size;
  const name = returnsAs === "another name" ? `again${serial}` : node.membership.self;
  if (returnsAs !== "another address") {
    nodes[index] = start(name, node.socketAddress.address);
    return;
  }
  // No peer knows the new address, so the node must rejoin explicitly.
  network.heal();
  const moved = start(name, `10.0.${1 + index}.${serial}`);
  nodes[index] = moved;
  await cluster.settle(moved.membership.join([survivor.socketAddress]));
  const knows = () => survivor.membership.member(name)?.address === moved.socketAddress.address;
  cluster.until("its new address is known", knows, 60_000);
}
