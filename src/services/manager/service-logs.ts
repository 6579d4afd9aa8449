import type { TaskOutput } from "../../api/index.ts";
import type { ManagerDeps, NodeRpc } from "../../cluster/index.ts";
import { type LogRequest, logsRpc } from "../model/protocol.ts";
import { type TaskRecord, taskKey, taskTable } from "../model/records.ts";

/** How long to wait for an unresponsive node when not following the logs. */
const waitForNodeMs = 10_000;

/** Streams the logs of `tasks`. With `follow`, includes future tasks and runs until aborted. */
export async function* serviceLogs(
  { store, clock }: Pick<ManagerDeps, "store" | "clock">,
  tasks: readonly TaskRecord[],
  nodeRpc: Pick<NodeRpc, "stream" | "hostnameOf">,
  request: LogRequest,
  signal: AbortSignal,
): AsyncIterable<TaskOutput> {
  const known = new Map(tasks.map((task) => [taskKey(task), task]));
  const targets = request.follow
    ? ({ nodes: "all", idleMs: Number.POSITIVE_INFINITY } as const)
    : { nodes: tasks.flatMap(({ node }) => node ?? []), idleMs: waitForNodeMs };
  for await (const { node, items, outage, failure = outage } of nodeRpc.stream(logsRpc, request, {
    ...targets,
    signal,
  })) {
    const Node = nodeRpc.hostnameOf(node);
    for (const { Task: id, ...line } of items.filter((item) => "Task" in item)) {
      // Only accept logs for the node's own tasks.
      const task = known.get(taskKey({ id, node })) ?? taskTable.get(store, taskKey({ id, node }));
      if (task?.service === request.service) yield { ...line, Task: task.name, Node };
    }
    if (failure === undefined) continue;
    const Time = new Date(clock.now()).toISOString();
    const Text = `weft: logs are incomplete because the node is not responding: ${failure}`;
    const current = outage === undefined ? tasks : taskTable.list(store, `${node}/`);
    for (const { name } of current.filter((task) => task.node === node && task.service === request.service))
      yield { Task: name, Node, Time, Stream: "stderr", Text };
  }
}
