// Services and stacks. The manager schedules tasks, and an agent on each node runs them.
// Start with manager/orchestrate.ts, then agent/task-life.ts.
// May import: secrets, engines, networks, containers, images, volumes, cluster, api, runtime, cnm, drivers, policy, balancer, dns, ipam, store, core.

export { EngineExecutor } from "./agent/engine-executor.ts";
export { type Executors, executorFor, volumesOfTasks } from "./agent/executor.ts";
export { localTask } from "./agent/own-tasks.ts";
export { RuntimeExecutor } from "./agent/runtime-executor.ts";
export { TaskAgent } from "./agent/task-agent.ts";
export { HostServices } from "./host-services.ts";
export { assertNoWriters } from "./manager/handover.ts";
export { servicesWith } from "./manager/service-secrets.ts";
export { Services } from "./manager/services.ts";
export type { DigestOf } from "./pin-image.ts";
export type { FilledTask } from "./placeholders.ts";
export {
  hasEnded,
  nodesWithTasks,
  type ServiceRecord,
  serviceNameOf,
  serviceTable,
  type TaskRecord,
  taskTable,
  templateTable,
  virtualTable,
} from "./records.ts";
export { runningTask } from "./running-task.ts";
export { serviceFeature } from "./service-feature.ts";
export { matchTasks, whereTasksRun } from "./task-names.ts";
