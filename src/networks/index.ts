// Implements `weft network`, `weft policy` and `weft flows` for local and cluster networks.
// Start with host-networks.ts, then policies/host-policies.ts.
// May import: containers, cluster, api, cnm, policy, balancer, store, core.

export { HostDns } from "./host-names.ts";
export { clusterRequest, HostNetworks, type HostNetworksInit, networkOptions } from "./host-networks.ts";
export { checkChange, checkPolicySupport, networksOf, throwOnIssues } from "./policies/check-change.ts";
export {
  clusterPolicies,
  PolicyFollower,
  policyFeature,
  policyTable,
  writePolicies,
} from "./policies/cluster-policies.ts";
export { HostPolicies } from "./policies/host-policies.ts";
export type { PolicySurvey } from "./policies/survey.ts";
