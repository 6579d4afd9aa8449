import { nodeRoute } from "../cluster/index.ts";
import { Services } from "./manager/services.ts";
import { LogBatch, LogReceipt, TaskReports } from "./protocol.ts";

/** Records how a node's tasks are. */
export const reportTasks = nodeRoute({
  method: "POST",
  path: "/v1/tasks",
  body: TaskReports,
  run: (request, reports) => {
    // The list can be long, and etcd keeps each version for minutes.
    if (reports.ClosedPorts !== undefined) request.limitBroadcasts("reports closed ports");
    return Services.of(request.manager).report(request.node, reports);
  },
});

/** Takes output of a task that a user has asked for. */
export const sendLogs = nodeRoute({
  method: "POST",
  path: "/v1/logs",
  body: LogBatch,
  answer: LogReceipt,
  run: ({ manager, node }, batch) => Services.of(manager).logs.take(node, batch),
});
