// What tells a user why something does not work: the checks of `weft doctor`, the events and the metrics.
// Start with doctor/doctor.ts.
// May import: engines, containers, cluster, api, runtime, cnm, drivers, ports, facts, store, core.

export { twoAddressesFinding } from "./doctor/ca-findings.ts";
export { diagnose } from "./doctor/doctor.ts";
export { overlapWarnings } from "./doctor/overlap-findings.ts";
export { quorumFinding } from "./doctor/quorum-finding.ts";
export { EventLog, newRunId, reportControllerEvent } from "./events/event-log.ts";
export { hostMetrics } from "./metrics/host-metrics.ts";
export { DaemonMetrics } from "./metrics/metrics.ts";
