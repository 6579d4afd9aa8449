// Network policy semantics and the nftables rules that enforce them.
// Start with policy.ts, then decide.ts and plan.ts.
// May import: kernel, store, core.

export { brokenTests, idleSelectors, type PolicyRemark } from "./check-tests.ts";
export { type Decision, decide, type End, type Port, portOf, rulingText } from "./decide.ts";
export { type NamedContainer, peerText } from "./examples.ts";
export { allowedAddressesLabel, furtherAddresses } from "./further-addresses.ts";
export { type Container, digestsOf, LabelDigests, labelsOf, selects, toldDigests } from "./labels.ts";
export { matrixOf } from "./matrix.ts";
export { mostNetworks } from "./numbered-groups.ts";
export { type PolicyPlan, planPolicies } from "./plan.ts";
export { Peer, Policy, type PolicyTest, peersOf } from "./policy.ts";
export { parseBlock, parsePorts, portsText } from "./ranges.ts";
export { closureOf, type Direction, directions, enforced, namesOf, once } from "./rules.ts";
export type { PolicyEndpoint, PolicyScene, ProxiedPort } from "./scene.ts";
export { learntAddress, refusalSeconds, refusalSets } from "./tables.ts";
export { planTracking } from "./tracking.ts";
export { containerZone } from "./zones.ts";
