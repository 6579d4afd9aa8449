import type { Command } from "commander";
import type { Service, Task } from "../../api/index.ts";
import { hasEnded, listenAdvice, runText, runTimeText } from "../../api/status/index.ts";
import { type CliContext, write } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";
import { Progress } from "../text/progress.ts";
import { assertNoneKilled, rowOf } from "./stopping-writers.ts";

/** Options for commands that wait for a service to converge. */
export interface WaitOptions {
  readonly detach?: boolean;
  readonly quiet?: boolean;
}

export function addWaitOptions(command: Command): Command {
  return command
    .option("-d, --detach", "Exit without waiting for tasks to converge")
    .option("-q, --quiet", "Suppress progress output");
}

/** A service change to wait for. */
export interface PendingChange {
  readonly name: string;
  /** The service's version after the change. */
  readonly version: number;
  /** The run of a scheduled job that the change started. */
  readonly run?: number | undefined;
  /** If set, only the service's problems are reported, and not its warnings. */
  readonly isUnchanged?: boolean;
  /** A possible cause to mention if a task fails. */
  readonly hint?: string | undefined;
}

/** The current state of a rollout. If it failed, the logs of `task` may explain why. */
export type RolloutState =
  | { readonly state: "pending" | "done" }
  | { readonly state: "failed"; readonly message: string; readonly task?: string | undefined };

/** Number of log lines to print for a failed task. */
const logLines = 10;

/** Shows progress until all services are stable and all jobs have completed. Throws ExitError if one fails. */
export async function waitForServices(
  context: CliContext,
  changes: readonly PendingChange[],
  { detach = false, quiet = false, isStack = false }: WaitOptions & { readonly isStack?: boolean },
  printedWarnings: readonly string[] = [],
): Promise<void> {
  if (detach || changes.length === 0) return;
  const showProgress = quiet ? async () => {} : progressOf(context, isStack);
  let earlierKills: readonly Task[] | undefined;
  for await (const { services, tasks } of follow(
    context,
    changes.map(({ name }) => name),
  )) {
    const changed = services.filter((_, index) => !changes[index]?.isUnchanged);
    // A stack's services may have changed long before this wait, while the deploy waited for dependencies.
    const isSinceChange = ({ Service, Changed }: Task) =>
      isStack && changed.some(({ Spec, Updated }) => Spec.Name === Service && Changed > Updated);
    earlierKills ??= tasks.filter((task) => task.Killed && !isSinceChange(task));
    const outcomes = services.map((service, at) => {
      const { version = 0, run } = changes[at] ?? {};
      return run === undefined ? rolloutState(service, version, isStack) : runState(service, run);
    });
    const failedAt = outcomes.findIndex(({ state }) => state === "failed");
    const at = failedAt >= 0 ? failedAt : outcomes.findIndex(({ state }) => state === "pending");
    const [service, outcome] = [services.at(at), outcomes[at]];
    if (service !== undefined) await showProgress(service, tasks, outcome?.state ?? "done");
    if (outcome?.state === "pending") continue;

    const done = services.filter((_, index) => outcomes[index]?.state === "done");
    await context.printWarnings(
      done.flatMap((one) => [
        ...one.Problems,
        ...one.ClosedPorts.filter((port) => !isMisconfigured(port)).map(({ Message }) => Message),
        ...one.Warnings.filter((text) => changed.includes(one) && !printedWarnings.includes(text)),
      ]),
    );
    if (outcome?.state === "failed")
      throw new ExitError(1, await explainFailure(context, outcome, changes[at]));
    assertNoneKilled(tasks.filter(({ Id }) => !earlierKills?.some((task) => task.Id === Id)));
    for (const one of services) assertReachable(one);
    return;
  }
}

/** Prints the failed task's last log lines, and returns the error message. */
export async function explainFailure(
  context: CliContext,
  { message, task }: Extract<RolloutState, { state: "failed" }>,
  change: PendingChange | undefined,
): Promise<string> {
  if (task === undefined) return message;
  await printLastLogLines(context, task);
  return change?.hint === undefined ? message : `${message}. ${change.hint}`;
}

async function printLastLogLines({ client, environment }: CliContext, task: string): Promise<void> {
  const lines: string[] = [];
  try {
    for await (const { Text } of client.serviceLogs(task, { tail: logLines }))
      if (lines.push(`  ${printable(Text, "\t")}\n`) >= logLines) break;
  } catch {
    // The task may be gone already, and the failure matters more than its logs.
  }
  if (lines.length > 0)
    await write(environment.stderr, `Last log lines of ${printable(task)}:\n${lines.join("")}`);
}

/**
 * Yields the services and their tasks on each change. If the stream ends, opens a new one so that any
 * underlying error is thrown.
 */
export async function* follow({ client }: CliContext, names: readonly string[]) {
  for (;;) {
    const tasks = new Map<string, Task>();
    for await (const { Services, Tasks, RemovedTasks } of client.serviceProgress({ Services: [...names] })) {
      for (const task of Tasks) tasks.set(task.Id, task);
      for (const id of RemovedTasks) tasks.delete(id);
      yield { services: Services, tasks: [...tasks.values()].sort(compareTasks) };
    }
  }
}

function compareTasks(a: Task, b: Task): number {
  const byNode = a.Slot === 0 ? a.Node.localeCompare(b.Node) : 0;
  return (
    a.Service.localeCompare(b.Service) || a.Slot - b.Slot || byNode || b.Created.localeCompare(a.Created)
  );
}

/** Whether a service listens, but not where clients connect. Other closed ports only warn. */
function isMisconfigured({ Code, IsUnreachable }: Service["ClosedPorts"][number]): boolean {
  return Code === "no-tcp-listener" && IsUnreachable === true;
}

function assertReachable({ Spec: { Name }, ClosedPorts }: Service): void {
  const closed = ClosedPorts.find(isMisconfigured);
  if (closed === undefined) return;
  const advice = `If it is still starting, add a health check. Otherwise, ${listenAdvice}`;
  throw new ExitError(1, `service ${Name}: ${closed.Message}. ${advice}`);
}

/** Reports whether a run of a scheduled job is pending, done or failed. */
function runState({ Spec: { Name }, ScheduleStatus: status }: Service, id: number): RolloutState {
  const run = status?.History.find(({ Id }) => Id === id);
  if (run?.Result === "completed") return { state: "done" };
  if (run !== undefined)
    return { state: "failed", message: `job ${Name}: ${runText(run)}`, task: run.FailedTask };
  if (status?.Active?.Id === id) return { state: "pending" };
  return { state: "failed", message: `job ${Name} no longer lists this run. See weft service ps ${Name}` };
}

/** Reports whether the rollout of `version` is pending, done or failed. A stack has its own rollback advice. */
export function rolloutState(service: Service, version: number, isStack = false): RolloutState {
  const {
    Converged,
    Stable,
    Problems,
    UpdateStatus: update,
    Spec: { Name },
  } = service;
  const failed = (reason: string, task?: string): RolloutState => {
    const undo =
      update?.State === "paused" && !update.IsRollback && !update.IsRestart && !isStack
        ? `, or undo the update with weft service rollback ${Name}`
        : "";
    const pending = update?.State === "updating" ? " The update continues in the background." : "";
    return {
      state: "failed",
      message: `service ${Name}: ${reason}.${pending} See weft service ps ${Name}${undo}`,
      task,
    };
  };
  if (service.Version < version) return { state: "pending" };

  // Later changes that replace no tasks, such as scaling, do not interrupt an update.
  const isCurrent = service.Version === version || update?.Version === version;
  const failedVersion = update?.FailedVersion ?? 0;
  if (update !== undefined && (failedVersion === version || (isCurrent && failedVersion > version))) {
    if (update.State === "rolling-back" && Problems.length === 0) return { state: "pending" };
    const result = update.State === "completed" ? "completed with failures" : update.State.replace("-", " ");
    return failed(`update ${result}: ${update.Message}`, service.FailedTask);
  }
  if (!isCurrent)
    return failed(
      `version ${service.Version} superseded this change${update?.Message ? ` (${update.Message})` : ""}`,
    );
  if (!Converged && Problems[0] !== undefined) return failed(Problems[0], service.FailedTask);
  return { state: Converged && Stable ? "done" : "pending" };
}

/**
 * Returns a callback that shows all tasks and a summary line for the service being waited on. If `isBrief`, only a
 * slow or failed wait leaves any output behind.
 */
export function progressOf(context: CliContext, isBrief: boolean) {
  const progress = new Progress(context.environment);
  let endedBefore: ReadonlySet<string> | undefined;
  return async (service: Service, all: readonly Task[], state: RolloutState["state"]): Promise<void> => {
    endedBefore ??= new Set(all.filter(hasEnded).map(({ Id }) => Id));
    const tasks = all.filter(({ Id }) => endedBefore?.has(Id) !== true);
    if (isBrief && state !== "pending") await progress.clear();
    if (isBrief && state === "done") return progress.conclude();
    if (isBrief && state === "pending" && !progress.isTerminal)
      return progress.showLater(tasks.filter(isChanging).map(rowOf), summaryOf(service, state));
    const changingFirst = [...tasks.filter(isChanging), ...tasks.filter((task) => !isChanging(task))];
    await progress.show(
      (tasks.length > progress.maxRows ? changingFirst : tasks).map(rowOf),
      summaryOf(service, state),
    );
  };
}

function isChanging(task: Task): boolean {
  return !hasEnded(task) && (task.State !== "running" || task.DesiredState !== "running");
}

function summaryOf(service: Service, rollout: RolloutState["state"]): string {
  const { Converged, Stable, Spec, Running, Desired, Completed, UpdateStatus, ScheduleStatus } = service;
  if (ScheduleStatus !== undefined && rollout === "failed") return `job ${Spec.Name}: did not complete`;
  if (ScheduleStatus !== undefined && ScheduleStatus.Active === undefined)
    return `job ${Spec.Name}: ${ScheduleStatus.Next ? `next run at ${runTimeText(ScheduleStatus.Next)}` : "paused"}`;
  if (Completed !== undefined) return `job ${Spec.Name}: ${Completed} of ${Desired} tasks completed`;
  const state = UpdateStatus?.State;
  const update = state === "updating" || state === "rolling-back" ? `, ${state}` : "";
  return `service ${Spec.Name}: ${Running} of ${Desired} tasks running${update}${Converged && !Stable ? ", verifying that they stay up" : ""}`;
}
