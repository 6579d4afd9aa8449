import { setMaxListeners } from "node:events";
import {
  type ClusterNode,
  hasEnded,
  isManagerAway,
  longestMessage,
  mayReturn,
  mostReports,
  type TaskReport,
} from "../../cluster/index.ts";
import type { DaemonLog } from "../../core/index.ts";
import { type Clock, ConcurrencyLimit, isId, KeyedLock, messageOf } from "../../core/index.ts";
import { type Executor, type Executors, executorFor } from "./executor.ts";
import { LogSender } from "./log-sender.ts";
import { liveTask } from "./task-life.ts";

/** The parts of a daemon that {@link TaskAgent} uses. */
export interface TaskAgentInit {
  readonly node: ClusterNode;
  readonly executors: Executors;
  readonly clock: Clock;
  readonly log: DaemonLog;
}

/** How long to wait before something that failed is tried again, in ms. */
const retryMs = 1000;
/** After so many errors in quick succession, as when its engine is dead, a task has failed. Its container is removed later. */
const mostFailures = 20;

/** Runs this host's tasks of services; task-life.ts has the steps. It works without a manager too, and reports later. */
export class TaskAgent {
  readonly #init: TaskAgentInit;
  readonly #closing = new AbortController();
  readonly #starts = new ConcurrencyLimit(8);
  readonly #lock = new KeyedLock();
  /** The tasks whose life this agent follows, each with its last report. */
  readonly #tasks = new Map<string, TaskReport | undefined>();
  /** The reports that no manager has confirmed yet, by task. */
  readonly #unsent = new Map<string, TaskReport>();

  constructor(init: TaskAgentInit) {
    this.#init = init;
    setMaxListeners(0, this.#closing.signal); // each task listens
  }

  /** Follows the managers' records until {@link close}. */
  start(): void {
    const { node, executors } = this.#init;
    const { signal } = this.#closing;
    const logs = new LogSender(this.#init, signal);
    const update = () => {
      for (const task of node.records.tasks.values()) this.#follow(task.id, executorFor(executors, task));
      for (const report of this.#tasks.values()) if (report !== undefined) this.#report(report); // a restored manager has older states
      logs.update();
    };
    signal.addEventListener("abort", node.records.changes.subscribe(update));
    update();
    // Records may have gone just before the last daemon ended. A host without a cluster leaves the engines alone.
    for (const executor of node.member === undefined ? [executors.runtime] : Object.values(executors))
      void this.#persist("containers of former tasks", async () => {
        for (const id of await executor.tasks()) this.#follow(id, executor);
      });
  }

  /** Stops following. The tasks go on. */
  close(): void {
    this.#closing.abort();
  }

  /** Removes the containers of all tasks at once. Throws the errors of the executors. */
  async removeAll(): Promise<void> {
    const { node, executors } = this.#init;
    for (const task of node.records.tasks.values())
      await (await executorFor(executors, task).find(task.id))?.remove();
  }

  #follow(Task: string, executor: Executor): void {
    if (this.#tasks.has(Task)) return;
    this.#tasks.set(Task, undefined);
    const report = ({ State, Message }: Omit<TaskReport, "Task">) => {
      const last = this.#tasks.get(Task);
      // Anybody can give a container the label of a task, with any text.
      if (isId(Task) && (last === undefined || !hasEnded({ state: last.State })))
        this.#report({ Task, State, Message: Message.slice(0, longestMessage) });
    };
    const context = { ...this.#init, executor, report, starts: this.#starts, signal: this.#closing.signal };
    let failures = 0;
    const live = async () => {
      const start = context.clock.monotonic();
      await liveTask(context, Task).catch((error: unknown) => {
        failures = isManagerAway(error) || context.clock.monotonic() - start > 60_000 ? 0 : failures + 1;
        if (failures >= mostFailures) report({ State: "failed", Message: messageOf(error) });
        throw error;
      });
    };
    void this.#persist(`task ${Task}`, live).then(() => this.#tasks.delete(Task));
  }

  /** Tells the managers how a task is, unless they know. Reports that come during a request share the next request. */
  #report(report: TaskReport): void {
    const known = this.#init.node.records.tasks.get(report.Task);
    if (known === undefined) return;
    this.#tasks.set(report.Task, report);
    const isKnown = mayReturn(known)
      ? known.stillRuns && report.State === "running"
      : hasEnded(known) || known.state === report.State;
    if (isKnown || this.#unsent.get(report.Task) === report) return;
    this.#unsent.set(report.Task, report);
    void this.#lock.run("reports", () => this.#persist("reports of tasks", () => this.#sendReports()));
  }

  async #sendReports(): Promise<void> {
    const { node } = this.#init;
    const Tasks = [...this.#unsent.values()].slice(0, mostReports);
    if (Tasks.length > 0 && node.member !== undefined)
      await node.managers.ask((manager) => manager.reportTasks({ Tasks }));
    for (const report of Tasks)
      if (this.#unsent.get(report.Task) === report) this.#unsent.delete(report.Task);
  }

  /** Repeats `work` until it succeeds or the daemon ends. Logs each new reason once. */
  async #persist(what: string, work: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#init;
    const { signal } = this.#closing;
    for (let reason = ""; !signal.aborted; ) {
      try {
        return await work();
      } catch (error) {
        if (!signal.aborted && messageOf(error) !== reason)
          log.warn({ component: "services", what, err: error }, "failed: trying again");
        reason = messageOf(error);
      }
      await clock.sleep(retryMs, signal).catch(() => {}); // the daemon ends
    }
  }
}
