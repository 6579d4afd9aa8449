// Clustering: managers own the state of nodes, overlay networks and addresses; nodes apply it.
// Start with node/cluster-node.ts, then manager/manager.ts. feature.ts says how to add to it.
// May import: migrations, cluster/gossip, api, network/cnm, network/drivers, network/ipam, network/load-balancer,
// network/policy-rules, linux/facts, linux/kernel, linux/reconciler, core, core/store.

export { wireguardRotationIn } from "./ca/wireguard-rotation.ts";
export { etcdConflict, minorOf } from "./etcd/etcd-versions.ts";
export {
  type ClusterFeature,
  type EndpointClaims,
  type LeaderJob,
  type ManagerDeps,
  type NodeDeps,
  type NodeJob,
  nodeRoute,
} from "./feature.ts";
export { type Abort, giveUp, withFreeAddresses } from "./ipam/allocate-addresses.ts";
export { assignAddresses } from "./ipam/assign-addresses.ts";
export { pinAddresses, unpinAddresses } from "./ipam/fixed-addresses.ts";
export type { ClusterNetworkRequest, CreateNetwork } from "./ipam/network-request.ts";
export { addNetwork, mtuProblemIn } from "./ipam/subnets.ts";
export { isDiskFull } from "./liveness/not-ready-reason.ts";
export { createBackup } from "./manager/backup.ts";
export { tablesWith } from "./manager/tables.ts";
export { etcdPort } from "./membership/etcd-members.ts";
export { parseWireguardSubnet } from "./membership/wireguard-subnet.ts";
export { ClusterNode } from "./node/cluster-node.ts";
export { managerPort } from "./node/first-manager.ts";
export { type NodeHealth, usedByOthers } from "./node/node-health.ts";
export type { NodePath } from "./node/paths.ts";
export type { Quorum } from "./node/quorum.ts";
export type { AbsentNetwork, ClusterNetworks, NodeEndpoint } from "./overlay/cluster-networks.ts";
export { PeersRecord } from "./overlay/ipsec-peers.ts";
export { overlayMtuWarnings } from "./overlay/network-controller.ts";
export { poolAddressesTable } from "./overlay/node-overlay.ts";
export { listOf, maxMessageLength, StatusMessage } from "./protocol.ts";
export { freeAll, holdersOf, isExposed, revokeAddress } from "./records/addresses.ts";
export { fabricTable, leaderOf, leaderTable, settingsKey } from "./records/cluster-records.ts";
export { ClusterTable } from "./records/cluster-table.ts";
export { findNode } from "./records/find-node.ts";
export type { ManagerAddress } from "./records/member-record.ts";
export { memberTable, NodeRecords } from "./records/node-records.ts";
export {
  hostMayAnswer,
  isInDoubt,
  isResponsive,
  type NodeStatus,
  nodeStatus,
  pausesDeploys,
  statusOf,
  statusTables,
  stopsTasks,
} from "./records/node-status.ts";
export {
  addressesOf,
  advertisedAddressOf,
  type ClusterNetwork,
  dataAddressOf,
  hostAddressOf,
  type NodeRecord,
  networkTable,
  nodeTable,
  uniqueNameOf,
  votersAmong,
  weightOf,
} from "./records/records.ts";
export { testedAddressesOf } from "./records/wireguard-phase.ts";
export { isManagerUnavailable } from "./rpc/manager-route.ts";
export { nodeListOf } from "./rpc/node-lists.ts";
export { type MethodHandler, type NodeMethod, nodeMethod } from "./rpc/node-method.ts";
export type { NodeResponse, NodeRpc } from "./rpc/node-rpc.ts";
export { openLinkAdvice } from "./wireguard/blocked-text.ts";
export { type Conversion, conversionIn, convert, probePortsRpc } from "./wireguard/conversion.ts";
export { formatPeerPath, type PeerStatus } from "./wireguard/wireguard-peers.ts";
