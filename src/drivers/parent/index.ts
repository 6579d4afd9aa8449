export { findParent, refuseMissing } from "./find-parent.ts";
export type { ParentFacts, ParentRequest, ParentUse, ParentUser } from "./parent.ts";
export { ParentAnswer } from "./parent.ts";
export { refuseHostAddresses, refuseMtu, refuseSmallMtu, tooSmallForIpv6 } from "./parent-checks.ts";
export { ParentDriver } from "./parent-driver.ts";
export type { EndpointKind } from "./parent-options.ts";
export { planParent } from "./plan.ts";
export { refreshParent } from "./refresh-parent.ts";
