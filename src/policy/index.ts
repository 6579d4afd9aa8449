// Backs `weft policy` and `weft flows`. The rules that enforce policies are in network/policy-rules.
// Start with host-policies.ts.
// May import: cluster, api, network/cnm, network/policy-rules, core, core/store.

export { checkChange, checkPolicySupport, networksOf, throwOnIssues } from "./check-change.ts";
export {
  clusterPolicies,
  PolicyFollower,
  policyFeature,
  policyTable,
  writePolicies,
} from "./cluster-policies.ts";
export { HostPolicies } from "./host-policies.ts";
export type { PolicySurvey } from "./survey.ts";
