// Containers: named sandboxes, usually with a process, a restart policy and logs.
// Start with container-manager.ts.
// May import: images, volumes, api, runtime, cnm, ports, kernel, store, core.

export type { CommandRunner } from "./command-lifecycle.ts";
export { isPodmans } from "./container-engine.ts";
export { checkRunner, execCall } from "./container-exec.ts";
export { ContainerManager } from "./container-manager.ts";
export type { Description } from "./container-networks.ts";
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
export { endCommands } from "./end-commands.ts";
export { type Checked, Health, wholeCheck } from "./health.ts";
export { HealthWatch } from "./health-watch.ts";
export { deafness, listenerFor, listenersIn, whyNotListening } from "./listening.ts";
export { machinesIn } from "./machines-in.ts";
export type { HandoverOptions } from "./open-sandboxes.ts";
