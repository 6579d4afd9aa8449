import { type Id, overlaps, type Prefix } from "../../core/index.ts";
import type { UsedPrefixes } from "../../linux/facts/index.ts";
import { usedBy } from "../ipam/node-prefixes.ts";
import type { AbsentNetwork, ClusterNetworks } from "../overlay/cluster-networks.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { isResponsive, type NodeStatus } from "../records/node-status.ts";
import { etcdHostsAmong, type NodeRecord } from "../records/records.ts";
import { hasReached } from "../records/wireguard-phase.ts";
import { blockedText } from "../wireguard/blocked-text.ts";
import { type Conversion, conversionIn } from "../wireguard/conversion.ts";
import type { PeerStatus, WireguardPeers } from "../wireguard/wireguard-peers.ts";
import type { NodePath } from "./paths.ts";
import { nodesToUpgrade } from "./pending-upgrade.ts";
import { type Quorum, quorumOf, quorumWith } from "./quorum.ts";
import type { Session } from "./session.ts";

/** Cluster health as seen from one node. */
export interface NodeHealth {
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  /** Hostnames of the nodes that gossip cannot reach. */
  readonly silent: readonly string[];
  /** Nodes that are not ready or have a warning. A worker only knows about itself. */
  readonly unready: readonly (NodeStatus & { readonly hostname: string; readonly isDrained?: boolean })[];
  /** The nodes whose upgrade deploys are waiting for. */
  readonly toUpgrade: readonly string[];
  /** Whether this manager serves nothing until the others are upgraded. `quorum` and `unready` then mean nothing. */
  readonly isAwaitingUpgrade: boolean;
  /** Hostnames of the nodes blocking CA rotation. Undefined on a worker or if no rotation is in progress. */
  readonly awaitedByCa: readonly string[] | undefined;
  /** Number of gossip entries rejected since the daemon started. */
  readonly droppedEntries: number;
  /** Networks that need manual setup on this host. Other setup errors are reported as failed jobs. */
  readonly needingSetup: readonly AbsentNetwork[];
  readonly quorum: Quorum;
  /** The managers that run etcd, this node's ID, and the version of etcd that is installed here. */
  readonly etcd: {
    readonly members: readonly NodeRecord[];
    readonly self: Id;
    readonly installed: string | undefined;
  };
  /** Network paths to the live nodes. */
  readonly paths: readonly NodePath[];
  readonly isManager: boolean;
  /** Whether traffic is unencrypted although nobody chose that. */
  readonly isExposed: boolean;
  /** Undefined on a worker, and unless WireGuard is being turned on or off. */
  readonly conversion: Conversion | undefined;
  /** WireGuard peer statuses. Empty if the cluster does not use WireGuard. */
  readonly wireguard: readonly PeerStatus[];
  /** Why the tunnel doesn't reach nodes that are sending heartbeats, by hostname. Only a manager knows those. */
  readonly blockedTunnels: ReadonlyMap<string, string>;
  /** Host subnets that were added after joining and overlap the WireGuard subnet. */
  readonly hiddenSubnets: readonly Prefix[];
  /** Prefixes that the other nodes report as in use. */
  readonly usedByOthers: readonly (UsedPrefixes & { readonly hostname: string })[];
}

/** Reports what the node knows. With `recheck`, it first tests its ports, quorum and paths, which can take seconds. */
export async function healthOf(
  session: Session,
  host: {
    isAlive(node: Id): boolean;
    readonly droppedEntries: number;
    readonly networks: ClusterNetworks;
    readonly wireguard: WireguardPeers;
  },
  installedEtcd: string | undefined,
  { recheck }: { readonly recheck: boolean },
): Promise<NodeHealth> {
  const { records } = session;
  if (recheck) await session.tunnels.syncPorts({ again: true });
  const [quorum, toUpgrade] = await Promise.all([
    recheck
      ? quorumOf(session)
      : quorumWith(session, (node) => host.isAlive(node) || isConnectedTo(session, node)),
    nodesToUpgrade(session),
    recheck && session.checkPaths({ again: true }),
    recheck && host.wireguard.verify(),
  ]);
  const { fabric } = records;
  return {
    quorum,
    toUpgrade,
    isAwaitingUpgrade: session.role.isAwaitingUpgrade,
    etcd: { members: etcdHostsAmong(records.nodes), self: records.joined.node, installed: installedEtcd },
    needingSetup: host.networks.absent().filter(({ needsSetup }) => needsSetup),
    usedByOthers: usedByOthers(records),
    nodes: records.nodes.length,
    silent: records.nodes.filter(({ id }) => !host.isAlive(id)).map(({ hostname }) => hostname),
    unready: session.unready(),
    awaitedByCa: session.role.manager?.rotation.awaitedNodes()?.map(({ hostname }) => hostname),
    isManager: records.own?.role === "manager",
    wireguard: host.wireguard.statuses(),
    isExposed: fabric !== undefined && !hasReached(fabric, "send") && !fabric.isClearTextChosen,
    conversion: session.role.manager && conversionIn(session.role.manager.store),
    blockedTunnels: blockedTunnelsOf(session, host.wireguard),
    hiddenSubnets: hiddenSubnetsOf(records),
    droppedEntries: host.droppedEntries,
    paths: session.paths.all().filter(({ node }) => host.isAlive(node.id)),
  };
}

/** Returns the prefixes that the other nodes report as in use. */
export function usedByOthers({ nodes, member }: NodeRecords): NodeHealth["usedByOthers"] {
  return nodes
    .filter(({ id }) => id !== member?.node)
    .map((node) => ({ hostname: node.hostname, ...usedBy(node) }));
}

/** Whether a manager seems to be reachable although gossip isn't, as when only the tunnel is blocked. */
function isConnectedTo({ role: { manager, leadership }, follower }: Session, node: Id): boolean {
  if (manager === undefined) return follower.isFollowing;
  return leadership !== "no quorum" && isResponsive(manager.statusOf(node));
}

function blockedTunnelsOf(
  { records: { own }, role }: Session,
  peers: WireguardPeers,
): NodeHealth["blockedTunnels"] {
  if (own === undefined) return new Map();
  const blocked = peers
    .statuses()
    .filter(({ node, isUp }) => !isUp && role.manager?.statusOf(node.id).state === "ready");
  return new Map(blocked.map((peer) => [peer.node.hostname, blockedText(own, peer)]));
}

function hiddenSubnetsOf({ own, fabric }: NodeRecords): readonly Prefix[] {
  const tunnel = fabric?.wireguardSubnet;
  if (own === undefined || tunnel === undefined) return [];
  return own.subnets.filter((subnet) => subnet !== tunnel && overlaps(subnet, tunnel));
}
