import { setMaxListeners } from "node:events";
import { existsSync } from "node:fs";
import { type ClusterNode, isManagerUnavailable, maxMessageLength } from "../../cluster/index.ts";
import type { ContainerMounts } from "../../containers/index.ts";
import {
  abortOnDispose,
  type Clock,
  ConcurrencyLimit,
  deepEqual,
  isId,
  type Job,
  type Jobs,
  KeyedLock,
  messageOf,
  runAll,
  statusMessageOf,
  waitUntil,
} from "../../core/index.ts";
import { reportTasks } from "../manager/routes.ts";
import {
  logsRpc,
  maxReports,
  prepareRpc,
  surveyRpc,
  type TaskReport,
  volumesRpc,
} from "../model/protocol.ts";
import {
  confirmsEnd,
  hasEnded,
  hasNewDetails,
  isTerminal,
  isWriter,
  mayBeRunning,
  mayReturn,
} from "../model/records.ts";
import type { SecretFiles } from "../secrets/index.ts";
import { type Executors, executorFor, type TaskExecutor } from "./executor.ts";
import { collectionSchedule, ImageCollector } from "./image-collector.ts";
import { localTask, localTasks } from "./local-tasks.ts";
import { mountedData } from "./mounted-data.ts";
import { surveyNode } from "./storage-survey.ts";
import { taskLogs } from "./task-logs.ts";
import { pullImage, runTask, type TaskContext } from "./task-runner.ts";
import { nodeVolumes, prepareMounts } from "./task-storage.ts";

export interface TaskAgentInit {
  readonly node: TaskContext["node"] & Pick<ClusterNode, "nodeRpc">;
  readonly executors: Executors;
  readonly writers: TaskContext["writers"];
  /** Lists the containers of all engines, including stopped ones. */
  readonly containerMounts: () => Promise<readonly ContainerMounts[]>;
  readonly secretFiles: TaskContext["secretFiles"] & Pick<SecretFiles, "tasks">;
  readonly shipped: TaskContext["shipped"];
  readonly files: TaskContext["files"];
  readonly addressesOf: TaskContext["addressesOf"];
  readonly onRun?: TaskContext["onRun"];
  readonly listenersIn?: TaskContext["listenersIn"];
  readonly connectionsIn?: TaskContext["connectionsIn"];
  readonly signals?: TaskContext["signals"];
  readonly isProbe?: TaskContext["isProbe"];
  readonly isDiskFull?: TaskContext["isDiskFull"];
  /** Whether a disk that holds images is running out of space. */
  readonly isDiskLow?: () => Promise<boolean>;
  /** Defaults to checking /proc. */
  readonly processExists?: (pid: number) => boolean;
  readonly clock: Clock;
  readonly jobs: Jobs;
}

/** Retry backoff, kept short because users are waiting on these operations. */
const backoff = { delayMs: 500, maxDelayMs: 1500 };
/**
 * How many consecutive errors mark a task as failed, for example when the engine is down. Cleanup has no
 * retry limit.
 */
const maxFailures = 20;
/** A task's error count resets once its runner has gone this long without an error. */
const recoveredMs = 20_000;
/**
 * On host shutdown, how long to wait for stateful tasks to stop, and then how long to wait for a manager to
 * receive their status. A slower task keeps stopping alongside the other containers, which need part of the
 * shutdown's 60 seconds too (see stopContainers).
 */
const shutdownMs = { stop: 45_000, report: 3000 } as const;

/** Runs this node's service tasks (see task-runner.ts). Queues status reports while managers are down. */
export class TaskAgent {
  readonly sessions: TaskContext["sessions"] = new Map();
  readonly #init: TaskAgentInit;
  readonly #closing = new AbortController();
  readonly #hostShutdown = new AbortController();
  readonly #jobs: Jobs;
  readonly #reportJob: Job;
  readonly #collectors: readonly ImageCollector[];
  readonly #starts = new ConcurrencyLimit(8);
  readonly #pulls = new KeyedLock();
  readonly #lock = new KeyedLock();
  /** The tasks that this agent manages, each with its latest status report. */
  readonly #tasks = new Map<string, TaskReport | undefined>();
  /** Reports not yet acknowledged by a manager, keyed by task ID. */
  readonly #unsent = new Map<string, TaskReport>();

  constructor(init: TaskAgentInit) {
    this.#init = init;
    setMaxListeners(0, this.#hostShutdown.signal);
    this.#jobs = init.jobs.group(this.#closing.signal, "services");
    this.#reportJob = this.#jobs.add("task status reporting");
    this.#collectors = [init.executors.runtime, init.executors.engine, init.shipped].map(
      (images) => new ImageCollector({ ...init, images, pulls: this.#pulls }),
    );
  }

  /** Watches this node's task assignments and acts on them until {@link close}. */
  start(): void {
    const { node, executors, secretFiles } = this.#init;
    const { signal } = this.#closing;
    node.nodeRpc.handle(logsRpc, taskLogs({ ...this.#init, records: node.records }));
    node.nodeRpc.handle(volumesRpc, () => nodeVolumes(executors));
    const findMounted = mountedData(this.#init.containerMounts);
    node.nodeRpc.handle(surveyRpc, async ({ mounted, ...request }) => {
      const [items, data] = await Promise.all([
        surveyNode(executors, this.#init.writers, request),
        mounted === undefined ? [] : findMounted(mounted),
      ]);
      return [...items, ...data.map((one) => ({ ...one, Kind: "mounted" as const }))];
    });
    node.nodeRpc.handle(prepareRpc, async ({ login, ...task }, canceled) => {
      const executor = executorFor(executors, task);
      try {
        await prepareMounts(task, executor, node.records.own?.hostname ?? "");
        await pullImage({ ...this.#init, executor, pulls: this.#pulls }, task, async () => login, canceled);
        return [];
      } catch (error) {
        if (isManagerUnavailable(error)) throw error; // the caller retries
        return [messageOf(error).slice(0, maxMessageLength)];
      }
    });
    const update = () => {
      for (const task of localTasks(node.records))
        if (!this.#tasks.has(task.id)) this.#manage(task.id, executorFor(executors, task)); // reads the store
      for (const report of this.#tasks.values()) if (report !== undefined) this.#report(report); // a restored manager may be stale
    };
    signal.addEventListener("abort", node.records.changes.subscribe(update));
    update();
    // Clean up after tasks deleted just before the previous daemon exited. Engine containers are left alone
    // unless the host is in a cluster.
    for (const id of secretFiles.tasks())
      if (localTask(node.records, id) === undefined) secretFiles.remove(id);
    const { runtime, engine } = executors;
    for (const executor of node.records.member !== undefined && engine.isAdded
      ? [runtime, engine]
      : [runtime])
      void this.#jobs.add("task container recovery").retry(backoff, async () => {
        for (const id of await executor.tasks()) this.#manage(id, executor);
      });
    for (const collector of this.#collectors)
      void this.#jobs
        .add("image garbage collection")
        .repeat(collectionSchedule, async () => collector.check((await this.#init.isDiskLow?.()) ?? false));
  }

  /** Removes every image that no task or rollback needs, and returns their names. Propagates errors. */
  async collectImages(): Promise<readonly string[]> {
    const removed: string[] = [];
    await runAll(
      "remove unused images",
      this.#collectors.map(
        (one) => async () => void removed.push(...(await one.collect({ isUrgent: true }))),
      ),
    );
    return removed;
  }

  /**
   * Stops the tasks that write persistent data and reports that they stopped. Call this before announcing a
   * host shutdown, or their replacements can't start until this node is back.
   */
  async stopWriters(): Promise<void> {
    const { node, clock } = this.#init;
    this.#hostShutdown.abort();
    const writers = localTasks(node.records).filter((task) => isWriter(task) && mayBeRunning(task));
    const haveStopped = () =>
      writers.every(({ id }) => !this.#tasks.has(id) || isTerminal(this.#tasks.get(id)?.State ?? "running"));
    await waitUntil(clock, { timeoutMs: shutdownMs.stop, intervalMs: 100 }, haveStopped);
    await waitUntil(
      clock,
      { timeoutMs: shutdownMs.report, intervalMs: 100 },
      () => !writers.some(({ id }) => this.#unsent.has(id)),
    );
  }

  /** Stops the agent. The tasks keep running. */
  close(): void {
    this.#closing.abort();
  }

  #manage(Task: string, executor: TaskExecutor): void {
    if (this.#tasks.has(Task) || this.#hostShutdown.signal.aborted) return;
    this.#tasks.set(Task, undefined);
    let hasSlotVolumes = false;
    const report = (status: Omit<TaskReport, "Task">) => {
      hasSlotVolumes ||= status.Anonymous !== undefined;
      if (isTerminal(status.State)) this.#init.secretFiles.removePermit(Task); // see local-restarts.ts
      const last = this.#tasks.get(Task);
      // Validate the ID, since anyone can set the task label on a container.
      if (isId(Task) && (last === undefined || !isTerminal(last.State)))
        this.#report({ Task, ...status, Message: status.Message.slice(0, maxMessageLength) });
      else if (last?.IsUnconfirmed && isTerminal(status.State) && !status.IsUnconfirmed)
        this.#report({
          ...last,
          IsUnconfirmed: undefined,
          IsKilled: status.IsKilled,
          Anonymous: status.Anonymous,
        });
    };
    let pid: number | undefined;
    const context: TaskContext = {
      ...this.#init,
      executor,
      report,
      sessions: this.sessions,
      starts: this.#starts,
      pulls: this.#pulls,
      signal: this.#closing.signal,
      hostShutdown: this.#hostShutdown.signal,
      onRun: (task, running) => {
        pid = running;
        this.#init.onRun?.(task, running);
      },
    };
    const { clock, node, processExists = (id) => existsSync(`/proc/${id}`) } = this.#init;
    const job = this.#jobs.add(`task ${localTask(node.records, Task)?.name ?? Task}`);
    let failures = 0;
    const recover = () => {
      failures = 0;
      job.succeed();
    };
    const attempt = async () => {
      using ended = abortOnDispose();
      if (job.failure !== undefined) clock.sleep(recoveredMs, ended.signal).then(recover, () => {}); // the attempt ended first
      try {
        await runTask(context, Task);
      } catch (error) {
        failures = isManagerUnavailable(error) ? 0 : failures + 1;
        // Containers can outlive the engine API, so a task is confirmed stopped only once its process is
        // gone. With slot volumes, only the runner can confirm it; see slot-volumes.ts.
        const hasExited = pid !== undefined && !processExists(pid) && !hasSlotVolumes;
        if (hasExited && context.hostShutdown.aborted) report({ State: "shutdown", Message: "" });
        if (failures >= maxFailures)
          report({
            State: "failed",
            Message: statusMessageOf(error),
            IsUnconfirmed: !hasExited || undefined,
          });
        throw error;
      }
    };
    void job.retry(backoff, attempt).then(() => this.#tasks.delete(Task));
  }

  /** Sends a task's status unless the managers already have it. Pending reports are batched. */
  #report(report: TaskReport): void {
    const known = localTask(this.#init.node.records, report.Task);
    if (known === undefined) return;
    this.#tasks.set(report.Task, report);
    const isKnown = mayReturn(known)
      ? known.status.presumedEnd?.isRefuted && report.State === "running"
      : hasEnded(known) || (known.status.state === report.State && !hasNewDetails(known, report));
    if ((isKnown && !confirmsEnd(known, report)) || deepEqual(this.#unsent.get(report.Task), report)) return;
    this.#unsent.set(report.Task, report);
    void this.#lock.run("reports", () => this.#reportJob.retry(backoff, () => this.#sendReports()));
  }

  async #sendReports(): Promise<void> {
    const reports = [...this.#unsent.values()].slice(0, maxReports);
    await this.#send(reports).catch((error: unknown) => {
      if (isManagerUnavailable(error) || reports.length === 1) throw error;
      // One report that the manager rejects must not hold up the others.
      return runAll(
        "report task status",
        reports.map((report) => () => this.#send([report])),
      );
    });
  }

  async #send(Tasks: TaskReport[]): Promise<void> {
    const { node } = this.#init;
    if (Tasks.length > 0 && node.records.member !== undefined)
      await node.managers.call(reportTasks, { Tasks });
    for (const report of Tasks)
      if (this.#unsent.get(report.Task) === report) this.#unsent.delete(report.Task);
  }
}
