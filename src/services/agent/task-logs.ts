import { setMaxListeners } from "node:events";
import type { MethodHandler, NodeRecords } from "../../cluster/index.ts";
import { type Clock, messageOf, unlessAborted } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import { type LogItem, type LogLine, type LogRequest, maxLineLength } from "../model/protocol.ts";
import { isBeingPrepared } from "../model/records.ts";
import { type Executors, executorFor } from "./executor.ts";
import { localTasks } from "./local-tasks.ts";

export interface TaskLogsDeps {
  readonly records: NodeRecords;
  readonly executors: Executors;
  readonly clock: Clock;
}

/** RPC handler for `weft service logs` on this node. Follow mode also picks up tasks started later. */
export function taskLogs(deps: TaskLogsDeps): MethodHandler<LogRequest, LogItem> {
  const { records } = deps;
  return async (request, signal, send) => {
    setMaxListeners(0, signal);
    if (request.follow && request.tail !== undefined) await send({ Started: deps.clock.now() });
    const sending = new Map<string, Promise<void>>();
    const sendOutput = async (task: FilledTask) => {
      const cursor = request.cursors?.[task.id];
      const range = cursor === undefined ? request : { ...request, since: cursor.since, tail: undefined };
      let skip = cursor?.skip ?? 0;
      for await (const line of linesOf(deps, range, task, signal)) {
        if (skip > 0 && Date.parse(line.Time) === cursor?.since) skip--;
        else await send(line);
      }
    };
    const streamNewTasks = () => {
      for (const task of localTasks(records)) {
        const isEarly = request.follow && isBeingPrepared(task);
        if (task.service !== request.service || sending.has(task.id) || isEarly) continue;
        sending.set(
          task.id,
          sendOutput(task).catch(() => {}), // client or manager disconnected
        );
      }
    };
    streamNewTasks();
    if (request.follow)
      await unlessAborted(signal, new Promise(() => {})).finally(records.changes.subscribe(streamNewTasks));
    await Promise.all(sending.values());
    return [];
  };
}

async function* linesOf(
  { executors, clock }: TaskLogsDeps,
  request: LogRequest,
  task: FilledTask,
  signal: AbortSignal,
): AsyncIterable<LogLine> {
  try {
    const container = await executorFor(executors, task).find(task.id);
    for await (const line of container?.output(request, signal) ?? [])
      for (let at = 0; at === 0 || at < line.Text.length; at += maxLineLength)
        yield { ...line, Task: task.id, Text: line.Text.slice(at, at + maxLineLength) };
  } catch (error) {
    const Time = new Date(clock.now()).toISOString();
    yield { Task: task.id, Time, Stream: "stderr", Text: `weft: cannot read logs: ${messageOf(error)}` };
  }
}
