import { setMaxListeners } from "node:events";
import type { TaskOutput } from "../../api/index.ts";
import type { ManagerDeps, NodeRpc } from "../../cluster/index.ts";
import { groupBy, type Id } from "../../core/index.ts";
import { endOfBacklog, type Log, mergeLogs } from "../model/merge-logs.ts";
import { type LogRequest, logsRpc } from "../model/protocol.ts";
import { hasEnded, hasFailed, slotKey, type TaskRecord, taskKey, taskTable } from "../model/records.ts";

/** How long a node may search its logs without sending a line, when not following them. */
const waitForNodeMs = 30_000;

export interface LogSelection {
  /** All tasks of the requested services. */
  readonly tasks: readonly TaskRecord[];
  /** Selects current and future tasks by name. */
  readonly isWanted: (name: string) => boolean;
}

/** Streams the logs of tasks in time order. With `follow`, includes future tasks and runs until aborted. */
export async function* serviceLogs(
  { store, clock }: Pick<ManagerDeps, "store" | "clock">,
  { tasks, isWanted }: LogSelection,
  nodeRpc: Pick<NodeRpc, "stream" | "hostnameOf" | "own">,
  request: LogRequest,
  signal: AbortSignal,
): AsyncIterable<TaskOutput> {
  const wanted = tasks.filter(({ name }) => isWanted(name));
  const replaced = request.tail === undefined ? [] : replacedTasks(wanted);
  const omitted = new Set(
    [...tasks.filter(({ name }) => !isWanted(name)), ...replaced.flat()].map(({ id }) => id),
  );
  const shown = new Map(wanted.filter(({ id }) => !omitted.has(id)).map((task) => [taskKey(task), task]));
  const isShown = ({ id, name, service }: TaskRecord) =>
    request.services.includes(service) && isWanted(name) && !omitted.has(id);
  const notice = ({ name, node }: TaskRecord, text: string): TaskOutput => {
    const [Node, Time] = [node ? nodeRpc.hostnameOf(node) : "", new Date(clock.now()).toISOString()];
    return { Task: name, Node, Time, Stream: "stderr", Text: `weft: ${text}` };
  };
  // A node with a backlog gets a separate stream, so that it waits while other nodes have older lines.
  const taskNodes = [...shown.values()].flatMap(({ node }) => node ?? []);
  const separate = [...new Set(request.follow ? [...taskNodes, nodeRpc.own] : taskNodes)];

  async function* logOf(nodes: readonly Id[] | "others"): Log<TaskOutput> {
    if (nodes === "others") yield endOfBacklog;
    const idleMs = request.follow ? Number.POSITIVE_INFINITY : waitForNodeMs;
    const options = { nodes, except: nodes === "others" ? separate : [], idleMs, signal };
    const parts = nodeRpc.stream(logsRpc, { ...request, omittedTasks: [...omitted] }, options);
    for await (const { node, items, outage, failure = outage } of parts) {
      const Node = nodeRpc.hostnameOf(node);
      const lines: TaskOutput[] = [];
      for (const item of items) {
        if (item === endOfBacklog) yield* [lines.splice(0), endOfBacklog] as const;
        else if ("Task" in item) {
          // Only accept logs for the node's own tasks.
          const key = taskKey({ id: item.Task, node });
          const task = shown.get(key) ?? taskTable.get(store, key);
          if (task && isShown(task)) lines.push({ ...item, Task: task.name, Node });
        }
      }
      yield lines;
      if (failure === undefined) continue;
      const current = outage === undefined ? tasks : taskTable.list(store, `${node}/`);
      for (const task of current.filter((one) => one.node === node && isShown(one)))
        yield [notice(task, `logs are incomplete because the node is not responding: ${failure}`)];
      yield endOfBacklog;
    }
  }

  for (const [last] of replaced)
    if (last && hasFailed(last))
      yield notice(last, `this earlier task failed. To see its logs, run: weft service logs ${last.name}`);
  setMaxListeners(0, signal);
  const logs = [...separate.map((node) => logOf([node])), ...(request.follow ? [logOf("others")] : [])];
  for await (const lines of mergeLogs(logs)) if (lines !== endOfBacklog) yield* lines;
}

/**
 * Returns the exited tasks that `tail` omits for each replica, newest first. A replica that isn't running
 * keeps its last task, which shows why it crashed or what its job did.
 */
function replacedTasks(tasks: readonly TaskRecord[]): readonly (readonly TaskRecord[])[] {
  return [...groupBy(tasks, (task) => `${task.service}/${slotKey(task)}`).values()].map((replica) => {
    const ended = replica.filter(hasEnded).sort((a, b) => b.sequence - a.sequence);
    return replica.some(({ status }) => status.state === "running") ? ended : ended.slice(1);
  });
}
