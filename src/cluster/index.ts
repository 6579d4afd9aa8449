// Clusters: managers decide about nodes, overlay networks and addresses, and nodes follow them.
// Start with node/cluster-node.ts, then manager/manager.ts.
// May import: api, runtime, cnm, drivers, balancer, ipam, facts, reconciler, kernel, gossip, store, core.

export { backupOf } from "./manager/backup.ts";
export { isContested, type TwoAddresses } from "./manager/node-keys.ts";
export { answers } from "./manager/node-status.ts";
export { type NodeRecord, weightOf } from "./manager/records.ts";
export { refuseUsedByServices } from "./manager/remove-overlay.ts";
export type { AwaitedNode } from "./manager/rotation.ts";
export { namingPart } from "./manager/services/put-stack.ts";
export {
  hasEnded,
  type LogRequest,
  mayReturn,
  type ServiceRecord,
  type TaskRecord,
  taskLabel,
  virtualIdOf,
} from "./manager/services/service-records.ts";
export type { OverlayRequest } from "./manager/subnets.ts";
export { ClusterNode, type NodeEndpoint, type NodeHealth } from "./node/cluster-node.ts";
export { managerPort } from "./node/first-manager.ts";
export type { ManagerAddress } from "./node/manager-client.ts";
export { isManagerAway } from "./node/managers.ts";
export type { NodePath } from "./node/paths.ts";
export type { Quorum } from "./node/quorum.ts";
export { type LogBatch, longestLine, longestMessage, mostReports, type TaskReport } from "./protocol.ts";
