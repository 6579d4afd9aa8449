import { type Id, overlaps, type Prefix } from "../../core/index.ts";
import type { UsedPrefixes } from "../../facts/index.ts";
import { usedBy } from "../manager/beside-nodes.ts";
import type { NodeStatus } from "../manager/node-status.ts";
import type { AwaitedNode } from "../manager/rotation.ts";
import type { PeerStatus, WireguardPeers } from "../wireguard/wireguard-peers.ts";
import type { AbsentNetwork, ClusterNetworks } from "./cluster-networks.ts";
import type { NodeRecords } from "./node-records.ts";
import type { NodePath } from "./paths.ts";
import { type Quorum, type QuorumParts, quorumOf } from "./quorum.ts";

/** How a host's part in its cluster is. */
export interface NodeHealth {
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  /** The host names of the nodes that gossip does not hear. */
  readonly silent: readonly string[];
  /** The nodes that take no tasks or have a warning. A worker knows only of itself. */
  readonly unready: readonly (NodeStatus & { readonly hostname: string })[];
  /** What a replacement of the CA waits for. Undefined if none is under way, and on a worker. */
  readonly awaitedByCa: readonly AwaitedNode[] | undefined;
  /** How many entries of gossip did not count since the daemon's start. */
  readonly droppedEntries: number;
  /** The networks for which this host is not equipped. A job fails for each other network that it lacks. */
  readonly unequipped: readonly AbsentNetwork[];
  readonly quorum: Quorum;
  /** The ways to the nodes that answer. */
  readonly paths: readonly NodePath[];
  readonly isManager: boolean;
  /** How this node reaches the others by WireGuard. Empty without it. */
  readonly wireguard: readonly PeerStatus[];
  /** The host's subnets that overlap that of WireGuard. A join refuses them, so they have appeared later. */
  readonly hiddenSubnets: readonly Prefix[];
  /** What the other nodes have said that they use. */
  readonly usedByOthers: readonly (UsedPrefixes & { readonly hostname: string })[];
}

/** Checks the tunnels' ports, the managers and the ways to the other nodes anew, which can take some seconds. */
export async function healthOf(
  parts: QuorumParts,
  host: {
    isAlive(node: Id): boolean;
    readonly droppedEntries: number;
    readonly networks: ClusterNetworks;
    readonly wireguard: WireguardPeers;
  },
): Promise<NodeHealth> {
  const { session, records } = parts;
  await session.tunnels.keepPorts({ again: true });
  const [quorum] = await Promise.all([quorumOf(parts), session.checkPaths({ again: true })]);
  return {
    quorum,
    unequipped: host.networks.absent().filter(({ isUnequipped }) => isUnequipped),
    usedByOthers: usedByOthers(records),
    nodes: records.nodes.length,
    silent: records.nodes.filter(({ id }) => !host.isAlive(id)).map(({ hostname }) => hostname),
    unready: session.unready(),
    awaitedByCa: session.role.manager?.rotation.awaitedNodes(),
    isManager: records.own?.role === "manager",
    wireguard: host.wireguard.statuses(),
    hiddenSubnets: hiddenSubnetsOf(records),
    droppedEntries: host.droppedEntries,
    paths: session.paths.all().filter(({ node }) => host.isAlive(node.id)),
  };
}

/** Returns what the other nodes have said that they use. */
export function usedByOthers({ nodes, member }: NodeRecords): NodeHealth["usedByOthers"] {
  return nodes
    .filter(({ id }) => id !== member?.node)
    .map((node) => ({ hostname: node.hostname, ...usedBy(node) }));
}

function hiddenSubnetsOf({ own, fabric }: NodeRecords): readonly Prefix[] {
  const tunnel = fabric?.wireguardSubnet;
  if (own === undefined || tunnel === undefined) return [];
  return own.subnets.filter((subnet) => subnet !== tunnel && overlaps(subnet, tunnel));
}
