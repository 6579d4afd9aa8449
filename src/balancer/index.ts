// nftables rules that load-balance connections across a service's tasks.
// Start with plan.ts.
// May import: ports, kernel, store, core.

export { planMeshReplies } from "./mesh-answers.ts";
export { addressForProxy, hasMeshPorts, meshPortsOf } from "./mesh-ports.ts";
export { planMeshPort, planVip } from "./plan.ts";
export { Backend, type BalancerTarget, MeshPort, OpenMeshPort, VirtualService } from "./virtual-service.ts";
