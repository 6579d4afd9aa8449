export { findParent } from "./find-parent.ts";
export type { ParentFacts, ParentRequest, ParentUse, ParentUser } from "./parent.ts";
export { ParentState } from "./parent.ts";
export { checkIpv6Mtu, checkNoAddresses, checkParentMtu, ipv6MtuError } from "./parent-checks.ts";
export { ParentDriver, ParentNetworkState } from "./parent-driver.ts";
export type { EndpointKind } from "./parent-options.ts";
export { planParent } from "./plan.ts";
export { refreshParent } from "./refresh-parent.ts";
