// Services and stacks: their operations, and the agent that runs a node's tasks.
// Start with agent/task-life.ts, the life of one task.
// May import: engines, networks, containers, cluster, api, runtime, cnm, balancer, dns, core.

export { EngineExecutor } from "./agent/engine-executor.ts";
export { RuntimeExecutor } from "./agent/runtime-executor.ts";
export { TaskAgent } from "./agent/task-agent.ts";
export { HostServices } from "./host-services.ts";
