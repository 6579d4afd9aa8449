// Diagnostics: the list of problems, notifications, packet tracing, node-to-node probes, `weft doctor`, events and metrics.
// Start with host-explain.ts, then trace/trace.ts.
// May import: services, engines, containers, containers/images, containers/runtime, policy, cluster, api,
// network/cnm, network/dns, network/drivers, network/fast-path, network/load-balancer, network/policy-rules,
// network/ports, linux/facts, linux/kernel, core, core/store.

export { diagnose } from "./doctor/doctor.ts";
export { overlapWarnings } from "./doctor/overlap-findings.ts";
export { quorumFinding } from "./doctor/quorum-finding.ts";
export { wireguardFindings } from "./doctor/wireguard-findings.ts";
export { clusterHistory } from "./events/cluster-changes.ts";
export { EventLog, reportControllerEvent } from "./events/event-log.ts";
export { HostDisk } from "./host-disk.ts";
export { HostExplain } from "./host-explain.ts";
export { clusterMetrics } from "./metrics/cluster-metrics.ts";
export { hostMetrics } from "./metrics/host-metrics.ts";
export { DaemonMetrics } from "./metrics/metrics.ts";
export { problemMetrics } from "./metrics/problem-metrics.ts";
export { networkState } from "./network-state.ts";
export { HostWebhooks } from "./notifications/host-webhooks.ts";
export { notificationFeature } from "./notifications/notifier.ts";
export { type Loss, lossFindings, lossText } from "./probes/losses.ts";
export { NodeProber } from "./probes/node-prober.ts";
export { probeFeature } from "./probes/records.ts";
export { HostChecks } from "./problems/host-checks.ts";
export { HostProblems } from "./problems/host-problems.ts";
export { ruleSets } from "./rule-sets.ts";
export { containerStats } from "./stats/container-stats.ts";
export { hostCapacity } from "./stats/host-capacity.ts";
