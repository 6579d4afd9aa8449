import { isJob } from "../../api/index.ts";
import { acceptsTasks } from "../model/constraints.ts";
import type { ServiceRecord, TaskRecord } from "../model/records.ts";
import { unmetRequirement } from "../scheduler/node-filters.ts";
import type { TaskIndex } from "../scheduler/task-index.ts";
import { templateOf } from "../scheduler/task-template.ts";
import { isServer, type StopFirstReason, whyStopFirst } from "../scheduler/update-order.ts";

const explanations: Readonly<Record<StopFirstReason, string>> = {
  "not-a-server":
    "it may be a worker, which must not run twice. If it is a server, expose its port for later deploys",
  configured: "its update order is stop-first",
  storage: "it has writable storage, which two tasks must not use at once",
  "host-port": "two tasks cannot use the same host port",
  "static-address": "two tasks cannot use the same static address",
  "manual-failover": "its failover is manual, so two tasks must not run at once",
  "no-room": "no node has enough unreserved memory and CPUs for a second task",
};

/** Explains why replacing tasks that listen on a port will interrupt their service. Returns undefined if it won't. */
export function whyDowntime(service: ServiceRecord, index: TaskIndex): string | undefined {
  const running = index.tasksOf(service.id).filter(({ status }) => status.state === "running");
  const mayHaveClients = (task: TaskRecord) =>
    isServer(service, task) || task.status.listeners?.open !== undefined;
  const old = running.find((task) => task.spec.version !== service.taskVersion && mayHaveClients(task));
  if (old === undefined || isJob(service.spec)) return undefined;
  const { Order, Parallelism } = service.spec.Update;
  const reason = whyStopFirst(service, old) ?? (Order || hasRoom(service, index) ? undefined : "no-room");
  if (reason === undefined) return undefined;
  // Other replicas take over, except for the clients of one node's host port.
  const stopsAll = Parallelism === 0 || Parallelism >= running.length;
  return stopsAll || reason === "host-port" ? explanations[reason] : undefined;
}

/** Whether any node can reserve the resources for one more task. */
function hasRoom(service: ServiceRecord, { nodes, load }: TaskIndex): boolean {
  const demand = { service, template: templateOf(service, []), load, spread: { count: () => 0 } };
  return [...nodes.all.values()].some(
    ({ node, status }) =>
      status.state === "ready" && acceptsTasks(service, node) && unmetRequirement(node, demand) === undefined,
  );
}
