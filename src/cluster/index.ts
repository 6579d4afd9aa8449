// Clustering: managers own the state of nodes, overlay networks and addresses; nodes apply it.
// Start with node/cluster-node.ts, then manager/manager.ts. feature.ts says how to add to it.
// May import: api, runtime, cnm, drivers, policy, balancer, ipam, facts, reconciler, kernel, gossip, store, core.

export { ClusterTable } from "./cluster-table.ts";
export { etcdPort } from "./etcd/members.ts";
export {
  type ClusterFeature,
  type EndpointClaims,
  type LeaderJob,
  type ManagerDeps,
  type NodeDeps,
  type NodeJob,
  nodeRoute,
} from "./feature.ts";
export { assignAddresses, freeAll, revokeAddress } from "./manager/addresses.ts";
export { createBackup } from "./manager/backup.ts";
export { parseWireguardSubnet } from "./manager/checked-facts.ts";
export { fabricTable, leaderOf, leaderTable, settingsKey } from "./manager/cluster-records.ts";
export { findNode } from "./manager/find-node.ts";
export { pinAddresses, unpinAddresses } from "./manager/fixed-addresses.ts";
export { withFreeAddresses } from "./manager/give-addresses.ts";
export { isContested, type TwoAddresses } from "./manager/node-keys.ts";
export { isResponsive, type NodeStatus, nodeStatus, statusOf, statusTables } from "./manager/node-status.ts";
export {
  advertisedAddressOf,
  type ClusterNetwork,
  type NodeRecord,
  networkTable,
  nodeTable,
  uniqueNameOf,
  votersAmong,
  weightOf,
} from "./manager/records.ts";
export type { AwaitedNode } from "./manager/rotation.ts";
export type { ClusterNetworkRequest } from "./manager/subnets.ts";
export { addNetwork, mtuProblemIn } from "./manager/subnets.ts";
export { tablesWith } from "./manager/tables.ts";
export type { AbsentNetwork, ClusterNetworks, NodeEndpoint } from "./node/cluster-networks.ts";
export { ClusterNode } from "./node/cluster-node.ts";
export { managerPort } from "./node/first-manager.ts";
export { isManagerUnavailable } from "./node/managers.ts";
export type { ManagerAddress } from "./node/member-record.ts";
export { overlayMtuWarnings } from "./node/network-keeper.ts";
export { type NodeHealth, usedByOthers } from "./node/node-health.ts";
export { NodeRecords } from "./node/node-records.ts";
export type { NodePath } from "./node/paths.ts";
export type { Quorum } from "./node/quorum.ts";
export { listOf, maxMessageLength, StatusMessage } from "./protocol.ts";
export type { Answerer } from "./questions/outbox.ts";
export { type Question, question } from "./questions/question.ts";
export type { NodeAnswer, Questions } from "./questions/questions.ts";
export { acceptStreams, openStream, streamQuestion } from "./questions/streams.ts";
export { formatPeerPath, type PeerStatus } from "./wireguard/wireguard-peers.ts";
