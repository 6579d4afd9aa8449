import { setMaxListeners } from "node:events";
import { Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { ClusterNode } from "../../cluster/index.ts";
import { type Clock, messageOf } from "../../core/index.ts";
import { longestLine } from "../protocol.ts";
import { type LogRequest, logRequestTable, type TaskRecord, taskTable } from "../records.ts";
import { sendLogs } from "../routes.ts";
import { type Executors, executorFor, type OutputLine } from "./executor.ts";

/** The parts of a daemon that {@link LogSender} uses. */
export interface LogSenderInit {
  readonly node: Pick<ClusterNode, "records" | "managers">;
  readonly executors: Executors;
  readonly clock: Clock;
}

/** The size of a batch in bytes. Even with every character escaped, a batch fits into a request to a manager, and has fewer than 1000 lines. */
const batchSize = 32_768;
/** How long to wait when the reader is behind, in ms. */
const pauseMs = 200;

/** Sends the output of this host's tasks to the managers at which somebody runs `weft service logs`. */
export class LogSender {
  readonly #init: LogSenderInit;
  /** The requests that this host serves, each with the tasks whose output is sent already. */
  readonly #served = new Map<string, { readonly stop: AbortController; readonly tasks: Set<string> }>();

  /** `signal` ends all sending. */
  constructor(init: LogSenderInit, signal: AbortSignal) {
    this.#init = init;
    signal.addEventListener("abort", () => this.#keepOnly([]));
  }

  /** Begins to serve new requests and new tasks, and stops serving withdrawn requests. */
  update(): void {
    const { records } = this.#init.node;
    const logRequests = [...records.all(logRequestTable).values()];
    this.#keepOnly(logRequests);
    for (const request of logRequests) {
      const served = this.#served.get(request.id) ?? { stop: new AbortController(), tasks: new Set() };
      this.#served.set(request.id, served);
      setMaxListeners(0, served.stop.signal);
      for (const task of records.all(taskTable).values()) {
        const isEarly = request.follow && (task.state === "assigned" || task.state === "preparing");
        if (task.service !== request.service || served.tasks.has(task.id) || isEarly) continue;
        served.tasks.add(task.id);
        this.#send(request, task, served.stop.signal).catch(() => {}); // the reader or its manager is gone
      }
    }
  }

  #keepOnly(requests: readonly LogRequest[]): void {
    for (const [id, { stop }] of this.#served) {
      if (requests.some((request) => request.id === id)) continue;
      stop.abort();
      this.#served.delete(id);
    }
  }

  /** Lines that come while a batch is under way share the next batch. */
  async #send(request: LogRequest, task: TaskRecord, signal: AbortSignal): Promise<void> {
    const { node, clock } = this.#init;
    const post = async (Lines: OutputLine[], Last = false) => {
      const batch = { Request: request.id, Task: task.id, Lines, Last };
      while (!(await node.managers.at(request.manager).call(sendLogs, batch)).Taken)
        await clock.sleep(pauseMs, signal);
    };
    const postAll = async (lines: readonly OutputLine[]) => {
      for (const batch of inBatches(lines)) await post(batch);
    };
    const manager = new Writable({
      objectMode: true,
      highWaterMark: 1000,
      writev: (chunks, done) => void postAll(chunks.map(({ chunk }) => chunk)).then(() => done(), done),
    });
    await pipeline(this.#lines(request, task, signal), manager, { signal });
    await post([], true);
  }

  async *#lines(request: LogRequest, task: TaskRecord, signal: AbortSignal): AsyncIterable<OutputLine> {
    const { executors, clock } = this.#init;
    try {
      const container = await executorFor(executors, task).find(task.id);
      for await (const line of container?.output(request, signal) ?? [])
        for (let at = 0; at === 0 || at < line.Text.length; at += longestLine)
          yield { ...line, Text: line.Text.slice(at, at + longestLine) };
    } catch (error) {
      yield {
        Time: new Date(clock.now()).toISOString(),
        Stream: "stderr",
        Text: `weft: output is missing: ${messageOf(error)}`,
      };
    }
  }
}

function* inBatches(lines: readonly OutputLine[]): Iterable<OutputLine[]> {
  let [from, size] = [0, 0];
  for (const [at, line] of lines.entries()) {
    size += Buffer.byteLength(JSON.stringify(line));
    if (size < batchSize && at < lines.length - 1) continue;
    yield lines.slice(from, at + 1);
    [from, size] = [at + 1, 0];
  }
}
