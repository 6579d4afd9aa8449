// The rules for relays: who may relay, and when the cluster still needs a relay.

import { contains, type Id, parsePrefix } from "../../core/index.ts";
import { relayBlocks } from "../../drivers/index.ts";
import type { WireguardEndpoint } from "../../kernel/netlink/index.ts";
import type { StoreReader } from "../../store/index.ts";
import { answers, statusOf } from "../manager/node-status.ts";
import { advertisedAddressOf, type NodeRecord, nodeTable } from "../manager/records.ts";
import { seenTable } from "./seen-table.ts";

/** A relay can read and forge what it passes on. So only managers and the nodes that a user has marked are relays. */
export function mayRelay({ wireguard, role, isRelay }: NodeRecord): boolean {
  return wireguard !== undefined && (role === "manager" || isRelay === true);
}

/** Returns a node with a block for probes if it may relay, and without one otherwise. It gets none if `nodes` have all blocks. */
export function withRelayBlock(node: NodeRecord, nodes: readonly NodeRecord[]): NodeRecord {
  const { relayBlock: former, ...plain } = node;
  if (!mayRelay(node)) return plain;
  const relayBlock = former ?? relayBlocks.find((block) => nodes.every((one) => one.relayBlock !== block));
  return relayBlock === undefined ? plain : { ...plain, relayBlock };
}

/** Where a cluster's nodes are, and which of them answer. */
export interface Topology {
  readonly nodes: readonly NodeRecord[];
  /** Returns a node's record in {@link seenTable}. */
  readonly seenAt: (node: Id) => WireguardEndpoint | undefined;
  readonly answers: (node: Id) => boolean;
}

/** Returns the {@link Topology} in a manager's records. */
export function topologyIn(reader: StoreReader): Topology {
  return {
    nodes: nodeTable.list(reader),
    seenAt: (node) => seenTable.get(reader, node),
    answers: (node) => answers(statusOf(reader, node)),
  };
}

/**
 * Says why a node has to go on relaying, or returns undefined. Whatever ends a relay has to ask this first. Nobody could undo the
 * change: a node without a way to the managers hears of no new relay, and managers without a way to each other record none.
 */
export function whyRelayIsNeeded(relay: NodeRecord, topology: Topology): string | undefined {
  const others = topology.nodes.filter(({ id }) => id !== relay.id);
  const reach = reachOf(relay, topology);
  if (!mayRelay(relay) || others.length < 2 || reach === reaches.nobody) return undefined;
  const successors = others.filter(
    (other) => mayRelay(other) && topology.answers(other.id) && reachOf(other, topology) >= reach,
  );
  if (successors.length === 0)
    return `all other relays are silent or behind NATs, so some nodes may reach only ${relay.hostname}`;
  if (successors.some(({ role }) => role === "manager")) return undefined; // a node that returns gets the news there
  const silent = others.find(({ id }) => !topology.answers(id));
  return (
    silent && `node ${silent.hostname} does not answer, and may know no other relay than ${relay.hostname}`
  );
}

/** Who can open a way to a node, from outside the node's own LAN. */
const reaches = { nobody: 0, privateNetwork: 1, internet: 2 } as const;

/** The addresses that the Internet does not route: RFC 1918, RFC 6598 and RFC 4193. */
const privateSubnets = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"].map(
  parsePrefix,
);

/**
 * This is an estimate, because the records know no firewalls, and a node can lie about its address. So users can override it.
 * The leader does not see the NAT before its own LAN, so the address counts too.
 */
function reachOf(node: NodeRecord, { seenAt }: Topology): number {
  const seen = seenAt(node.id);
  if (seen !== undefined && !node.wireguard?.addresses.includes(seen.address)) return reaches.nobody;
  const isPrivate = privateSubnets.some((subnet) => contains(subnet, advertisedAddressOf(node)));
  return isPrivate ? reaches.privateNetwork : reaches.internet;
}
