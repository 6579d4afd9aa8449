// Containers: named sandboxes, usually with a process, a restart policy and logs.
// Start with container-manager.ts.
// May import: images, volumes, api, runtime, cnm, ports, kernel, store, core.

export type { ContainerRunner } from "./command-lifecycle.ts";
export { isPodmanNetns } from "./container-engine.ts";
export { checkRunner, execCall } from "./container-exec.ts";
export { ContainerManager } from "./container-manager.ts";
export type { EngineMetadata } from "./container-networks.ts";
export { containerProcesses } from "./container-process.ts";
export { type ContainerRecord, requireProcess, volumesOf } from "./container-record.ts";
export { ContainerRegistry } from "./container-registry.ts";
export { checkCapabilities, checkRequest, namespacesOf } from "./container-request.ts";
export {
  addressOf,
  type ContainerDetails,
  containerView,
  endpointView,
  processView,
  statusOf,
  summaryView,
} from "./container-view.ts";
export { stopContainers } from "./end-commands.ts";
export { type CheckTarget, HealthChecker, resolveCheck } from "./health.ts";
export { HealthWatch } from "./health-watch.ts";
export { listenerFor, listenersIn, listenProblem, whyNotListening } from "./listening.ts";
export { configuredIps } from "./machines-in.ts";
export type { HandoverOptions } from "./open-sandboxes.ts";
