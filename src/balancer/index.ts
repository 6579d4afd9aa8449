// The rules that spread connections over the tasks of a service.
// Start with plan.ts.
// May import: ports, kernel, store, core.

export { planMeshAnswers } from "./mesh-answers.ts";
export { planMeshPort, planVip } from "./plan.ts";
export { Backend, MeshPort, type Target, VirtualService } from "./virtual-service.ts";
