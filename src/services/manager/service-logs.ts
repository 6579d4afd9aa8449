import type { TaskOutput } from "../../api/index.ts";
import { answers, nodeTable, statusOf } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";
import type { LogBatch, LogReceipt } from "../protocol.ts";
import { type LogRequest, logRequestTable, type TaskRecord, taskKey, taskTable } from "../records.ts";
import type { ServiceParts } from "./put-service.ts";

/** What has arrived for one reader. */
interface Inbox {
  readonly service: Id;
  readonly lines: TaskOutput[];
  /** The tasks whose nodes have not sent everything yet. */
  readonly awaited: Map<string, TaskRecord>;
  /** When the last batch came, in ms of the monotonic clock. */
  heard: number;
}

/** While so many lines wait for the reader, the nodes have to wait too. */
const mostLines = 2000;
/** How often a reader looks for new lines, and how long it waits for silent nodes, in ms. */
const checkInboxEveryMs = 50;
const waitForNodesMs = 10_000;

/**
 * Collects the output of a service's tasks. Nobody can connect to a worker, so the manager asks by a record that all nodes follow,
 * and the nodes send the lines.
 */
export class ServiceLogs {
  readonly #store: Store;
  readonly #parts: ServiceParts;
  readonly #inboxes = new Map<string, Inbox>();

  constructor(store: Store, parts: ServiceParts) {
    this.#store = store;
    this.#parts = parts;
  }

  /** Yields the lines as they arrive, until all nodes have sent theirs. With `follow`, until `signal` fires. */
  async *read(request: Omit<LogRequest, "id">, signal: AbortSignal): AsyncIterable<TaskOutput> {
    const { clock, newId } = this.#parts;
    const { service, follow } = request;
    const id = newId();
    const tasks = taskTable.find(this.#store, "service", service).filter(({ node }) => node !== undefined);
    const inbox: Inbox = {
      service,
      lines: [],
      awaited: new Map(tasks.map((task) => [task.id, task])),
      heard: clock.monotonic(),
    };
    const isComing = () =>
      clock.monotonic() - inbox.heard < waitForNodesMs &&
      [...inbox.awaited.values()].some(
        ({ node }) => node !== undefined && answers(statusOf(this.#store, node)),
      );
    this.#inboxes.set(id, inbox);
    try {
      await this.#store.transact((transaction) => logRequestTable.put(transaction, id, { ...request, id }));
      while (!signal.aborted && (follow || inbox.lines.length > 0 || isComing())) {
        await clock.sleep(checkInboxEveryMs);
        yield* inbox.lines.splice(0);
      }
      const Time = new Date(clock.now()).toISOString();
      for (const task of signal.aborted ? [] : inbox.awaited.values())
        yield {
          ...this.#sourceOf(task),
          Time,
          Stream: "stderr",
          Text: "weft: output is missing, because the node does not answer",
        };
    } finally {
      this.#inboxes.delete(id);
      await this.#withdraw(id);
    }
  }

  /** Takes lines that a node sends for a request. A node can speak only for its own tasks. */
  async take(node: Id, { Request, Task, Lines, Last }: LogBatch): Promise<LogReceipt> {
    const inbox = this.#inboxes.get(Request);
    if (inbox === undefined) {
      await this.#withdraw(Request); // its reader may have died with an earlier daemon
      return { Taken: true };
    }
    inbox.heard = this.#parts.clock.monotonic();
    if (inbox.lines.length >= mostLines) return { Taken: false };
    const task = inbox.awaited.get(Task) ?? taskTable.get(this.#store, taskKey({ id: Task, node }));
    if (task?.node !== node || task.service !== inbox.service) return { Taken: true };
    const source = this.#sourceOf(task);
    inbox.lines.push(...Lines.map((line) => ({ ...line, ...source })));
    if (Last) inbox.awaited.delete(Task);
    return { Taken: true };
  }

  #sourceOf({ name, node }: TaskRecord): Pick<TaskOutput, "Task" | "Node"> {
    return { Task: name, Node: nodeTable.get(this.#store, node ?? "")?.hostname ?? "" };
  }

  async #withdraw(request: string): Promise<void> {
    await this.#store.transact((transaction) => logRequestTable.delete(transaction, request));
  }
}
