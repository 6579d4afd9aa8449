// Backs `weft policy` and `weft flows`, and observes failing connections. The rules that enforce policies are in
// network/policy-rules.
// Start with host-policies.ts, or attempts/attempt-monitor.ts.
// May import: cluster, api, network/cnm, network/dns, network/policy-rules, network/ports, linux/kernel, core,
// core/store.

export { AttemptMonitor, type ContainerAttempts } from "./attempts/attempt-monitor.ts";
export { agoText, attemptFlow, attemptKey, attemptText, dialedText } from "./attempts/attempt-view.ts";
export { currentMs, type FailedAttempt, isRepeated } from "./attempts/dial-log.ts";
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
