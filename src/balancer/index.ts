export { planMeshAnswers } from "./mesh-answers.ts";
export { planMeshPort, planVip } from "./plan.ts";
export type { Backend, MeshPort, Target, VirtualService } from "./virtual-service.ts";
