// What tells a user why something does not work: the checks of `weft doctor`.
// Start with doctor/doctor.ts.
// May import: engines, cluster, api, runtime, cnm, drivers, ports, facts, store, core.

export { twoAddressesFinding } from "./doctor/ca-findings.ts";
export { diagnose } from "./doctor/doctor.ts";
export { quorumFinding } from "./doctor/quorum-finding.ts";
