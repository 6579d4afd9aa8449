// Services and stacks. The manager schedules tasks, and an agent on each node runs them.
// Start with scheduler/orchestrate.ts, then agent/task-runner.ts.
// May import: services/secrets, engines, containers, containers/images, containers/networking,
// containers/runtime, containers/volumes, policy, cluster, api, network/cnm, network/dns, network/drivers,
// network/ipam, network/load-balancer, network/policy-rules, network/ports, core, core/store.

export { findClashes } from "./agent/clash-survey.ts";
export { EngineExecutor } from "./agent/engine-executor.ts";
export { logPieces } from "./agent/engine-messages.ts";
export { type Executors, executorFor } from "./agent/executor.ts";
export { FinishedContainers } from "./agent/finished-containers.ts";
export { localTask, localTasks } from "./agent/local-tasks.ts";
export { shutdownDrainMs } from "./agent/proxy-drain.ts";
export { type AttachDeps, attachProcess } from "./agent/runtime-attach.ts";
export { RuntimeExecutor } from "./agent/runtime-executor.ts";
export { nodeSupport } from "./agent/support-survey.ts";
export { TaskAgent } from "./agent/task-agent.ts";
export { type OutputLine, wholeLines } from "./agent/whole-lines.ts";
export { volumesLeftBehind } from "./cluster-volumes.ts";
export { blockedPortsRpc } from "./firewall-notes.ts";
export { HostServices } from "./host-services.ts";
export { type ProxyView, proxyViews } from "./manager/proxy-views.ts";
export { claimsOf } from "./manager/route-claims.ts";
export { boundVolumes } from "./manager/routes.ts";
export { latestFailures, serviceFindings } from "./manager/service-findings.ts";
export { servicesWith } from "./manager/service-secrets.ts";
export { Services } from "./manager/services.ts";
export { clashRpc } from "./model/clashes.ts";
export { supportRpc } from "./model/node-support.ts";
export type { FilledTask } from "./model/placeholders.ts";
export type { ImageConfig } from "./model/protocol.ts";
export {
  hasEnded,
  nodesWithTasks,
  type ServiceRecord,
  serviceNameOf,
  serviceTable,
  stackNameTable,
  type TaskRecord,
  taskTable,
  templateTable,
  virtualIdOf,
  virtualTable,
} from "./model/records.ts";
export { firstTcpPorts } from "./model/served-ports.ts";
export { composeNamesOf, isTraefik, traefikLabelsOf, usesRelay } from "./model/traefik-config.ts";
export type { DigestOf, ReadImage } from "./pin-image.ts";
export { runningTask } from "./running-task.ts";
export { assertNoWriters } from "./scheduler/cutover.ts";
export { serviceFeature } from "./service-feature.ts";
export { BlobStore } from "./shipping/blob-store.ts";
export { chooseSource, type RegistryTag } from "./shipping/choose-source.ts";
export { ShippedImages } from "./shipping/shipped-images.ts";
export { shippingFeature } from "./shipping/shipping-feature.ts";
export { matchTasks, whereTasksRun } from "./task-names.ts";
export { savedTable as savedStorageTable } from "./volumes/binding-recovery.ts";
export { HostVolumeData } from "./volumes/host-volume-data.ts";
export { LocalVolumes } from "./volumes/local-volumes.ts";
