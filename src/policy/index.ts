// What network policies mean, and the rules that enforce them.
// Start with policy.ts, then decide.ts and plan.ts.
// May import: kernel, store, core.

export { brokenTests, idleSelectors, type PolicyRemark } from "./check-tests.ts";
export {
  type AllowedPorts,
  allowedPorts,
  commonPorts,
  type Decision,
  decide,
  type End,
  type Port,
  portOf,
  type Ruling,
  rulingText,
} from "./decide.ts";
export { type NamedContainer, peerText } from "./examples.ts";
export { allowedAddressesLabel, furtherAddresses } from "./further-addresses.ts";
export { type Container, digestsOf, LabelDigests, labelsOf, selects, toldDigests } from "./labels.ts";
export { matrixOf } from "./matrix.ts";
export {
  mostNetworks,
  type NameGrant,
  type PolicyEndpoint,
  type PolicyPlan,
  type PolicyScene,
  type ProxiedPort,
  planPolicies,
} from "./plan.ts";
export { Peer, Policy, type PolicyTest, peersOf, type Selector } from "./policy.ts";
export { type PortRange, parseBlock, parsePorts, portsText } from "./ranges.ts";
export { closureOf, type Direction, directions, enforced, namesOf, once } from "./rules.ts";
export { learntAddress, learntSeconds, refusalSeconds, refusalSets } from "./tables.ts";
export { type Bridge, planTracking } from "./tracking.ts";
export { containerZone, zoneOfNode } from "./zones.ts";
