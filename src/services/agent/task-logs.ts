import { setMaxListeners } from "node:events";
import type { MethodHandler, NodeRecords } from "../../cluster/index.ts";
import { type Clock, messageOf, unlessAborted } from "../../core/index.ts";
import { endOfBacklog, type Log, mergeLogs } from "../model/merge-logs.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { LogItem, LogLine, LogRequest } from "../model/protocol.ts";
import { isBeingPrepared } from "../model/records.ts";
import { type ExecutorContainer, type Executors, executorFor, type LogRange } from "./executor.ts";
import { localTasks } from "./local-tasks.ts";
import { wholeLines } from "./whole-lines.ts";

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
    const seen = new Set<string>(request.omittedTasks);
    const newLogs = () => {
      const tasks = localTasks(records)
        .filter(({ id, service }) => request.services.includes(service) && !seen.has(id))
        .filter((task) => !(request.follow && isBeingPrepared(task)));
      for (const { id } of tasks) seen.add(id);
      return tasks.map((task) => logOf(deps, request, task, signal));
    };
    const sendAll = async (log: Log<LogLine>) => {
      for await (const batch of log)
        for (const item of batch === endOfBacklog ? [batch] : batch) await send(item);
    };
    const sendNewLogs = () => {
      for (const log of newLogs()) sendAll(log).catch(() => {}); // client or manager disconnected
    };
    if (!request.follow) await sendAll(mergeLogs(newLogs()));
    else {
      sendAll(mergeLogs(newLogs())).catch(() => {}); // as above
      await unlessAborted(signal, new Promise(() => {})).finally(records.changes.subscribe(sendNewLogs));
    }
    return [];
  };
}

async function* logOf(
  { executors, clock }: TaskLogsDeps,
  request: LogRequest,
  task: FilledTask,
  signal: AbortSignal,
): Log<LogLine> {
  const cursor = request.cursors?.[task.id];
  const range = cursor === undefined ? request : { ...request, since: cursor.since, tail: undefined };
  const { follow, since = 0, tail = Number.POSITIVE_INFINITY } = range;
  let repeated = cursor?.skip ?? 0;
  try {
    const container = await executorFor(executors, task).find(task.id);
    if (container === undefined) return;
    const startedAt = clock.now();
    const backlog = await measureBacklog(container, range, signal);
    if (backlog.lines === 0 && follow) yield endOfBacklog;
    const pieces = container.output({ ...range, tail: backlog.tail }, signal);
    let [count, isInBacklog] = [0, backlog.lines > 0];
    for await (const lines of wholeLines(pieces, follow || container.pid === undefined)) {
      const selected: LogLine[] = [];
      for (const line of lines) {
        const time = Date.parse(line.Time);
        const isInRange = ++count > backlog.lines - tail && !(time < since);
        if (isInRange && repeated > 0 && time === since) repeated--;
        else if (isInRange) selected.push({ Task: task.id, ...line });
        if (!follow && count === backlog.lines) return yield selected;
        // The count may never be reached if the log has changed since it was measured.
        if (follow && isInBacklog && (count === backlog.lines || time > startedAt)) {
          isInBacklog = false;
          yield selected.splice(0);
          yield endOfBacklog;
        }
      }
      yield selected;
    }
  } catch (error) {
    const Time = new Date(clock.now()).toISOString();
    yield [{ Task: task.id, Time, Stream: "stderr", Text: `weft: cannot read logs: ${messageOf(error)}` }];
  }
}

/**
 * Returns the `tail` to request from the engine, and how many lines that yields so far. Docker counts pieces,
 * so this increases `tail` until it yields a spare line, which is the one that may lack its beginning.
 */
async function measureBacklog(
  container: ExecutorContainer,
  { tail: wanted, since, follow }: LogRange,
  signal: AbortSignal,
): Promise<{ readonly tail?: number | undefined; readonly lines: number }> {
  if (wanted === undefined && !follow) return { lines: 0 }; // the whole log is sent, so its length is irrelevant
  for (let tail = wanted === undefined ? undefined : wanted + 1; ; tail *= 4) {
    let [pieces, lines] = [0, 0];
    const counted = async function* () {
      for await (const batch of container.output({ tail, since, follow: false }, signal)) {
        pieces += batch.length;
        yield batch;
      }
    };
    for await (const batch of wholeLines(counted(), container.pid === undefined)) lines += batch.length;
    if (tail === undefined || pieces < tail || lines > (wanted ?? 0)) return { tail, lines };
  }
}
