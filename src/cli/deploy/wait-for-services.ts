import type { Command } from "commander";
import type { Service, ServiceProgress, Task } from "../../api/index.ts";
import {
  hasEnded,
  isMisconfigured,
  type RolloutState,
  rolloutState,
  runText,
  runTimeText,
  whyUnreachable,
} from "../../api/status/index.ts";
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
}

/** Number of log lines to print for a failed task. */
const logLines = 10;

/** Shows progress until all services are stable and all jobs have completed. Throws ExitError if one fails. */
export async function waitForServices(
  context: CliContext,
  changes: readonly PendingChange[],
  { detach = false, quiet = false }: WaitOptions,
): Promise<void> {
  if (detach || changes.length === 0) return;
  const showProgress = quiet ? async () => {} : progressOf(context, false);
  let earlierKills: readonly Task[] | undefined;
  const announced = new Set<string>();
  for await (const { services, tasks } of follow(
    context,
    changes.map(({ name }) => name),
  )) {
    earlierKills ??= tasks.filter(({ Killed }) => Killed);
    const notices = new Set(waitNotices(services)).difference(announced);
    for (const notice of notices) announced.add(notice);
    await context.printNotes([...notices]);
    const outcomes = services.map((service, at) => {
      const { version = 0, run } = changes[at] ?? {};
      return run === undefined ? rolloutState(service, version) : runState(service, run);
    });
    const failedAt = outcomes.findIndex(({ state }) => state === "failed");
    const at = failedAt >= 0 ? failedAt : outcomes.findIndex(({ state }) => state === "pending");
    const [service, outcome] = [services.at(at), outcomes[at]];
    if (service !== undefined) await showProgress(service, tasks, outcome?.state ?? "done");
    if (outcome?.state === "pending") continue;

    const done = services.filter((_, index) => outcomes[index]?.state === "done");
    await context.printWarnings(done.flatMap((one) => warningsOf(one)));
    if (outcome?.state === "failed") {
      if (outcome.task !== undefined) await printLastLogLines(context, outcome.task);
      throw new ExitError(1, outcome.message);
    }
    assertNoneKilled(tasks.filter(({ Id }) => !earlierKills?.some((task) => task.Id === Id)));
    const [unreachable] = services.flatMap((one) => whyUnreachable(one) ?? []);
    if (unreachable !== undefined) throw new ExitError(1, unreachable);
    return;
  }
}

/** Says which nodes the rollouts are waiting for. That can take minutes, so even a quiet command prints it. */
export function waitNotices(services: readonly Service[]): readonly string[] {
  return services.flatMap(({ WaitingFor }) =>
    WaitingFor === undefined ? [] : `Waiting, because ${WaitingFor}`,
  );
}

/** Returns what to say about a service whose rollout is done, apart from the warnings in `omitted`. */
export function warningsOf(
  { Problems, ClosedPorts, Warnings }: Service,
  omitted: readonly string[] = [],
): readonly string[] {
  return [
    ...Problems,
    ...ClosedPorts.filter((port) => !isMisconfigured(port)).map(({ Message }) => Message),
    ...Warnings.filter((text) => !omitted.includes(text)),
  ];
}

/** Prints the end of a task's log to stderr, and returns it. */
export async function printLastLogLines({ client, environment }: CliContext, task: string): Promise<string> {
  const lines: string[] = [];
  try {
    for await (const { Text } of client.serviceLogs(task, { tail: logLines }))
      if (lines.push(`  ${printable(Text, "\t")}\n`) >= logLines) break;
  } catch {
    // The task may be gone already, and the failure matters more than its logs.
  }
  if (lines.length > 0)
    await write(environment.stderr, `Last log lines of ${printable(task)}:\n${lines.join("")}`);
  return lines.join("");
}

/**
 * Yields the services and their tasks on each change. If the stream ends, opens a new one so that any
 * underlying error is thrown.
 */
async function* follow({ client }: CliContext, names: readonly string[]) {
  for (;;)
    for await (const [{ Services }, tasks] of withTasks(client.serviceProgress({ Services: [...names] })))
      yield { services: Services, tasks };
}

/** Pairs each update with all tasks that the stream has reported, sorted for display. */
export async function* withTasks<Update extends ServiceProgress>(updates: AsyncIterable<Update>) {
  const tasks = new Map<string, Task>();
  for await (const update of updates) {
    for (const task of update.Tasks) tasks.set(task.Id, task);
    for (const id of update.RemovedTasks) tasks.delete(id);
    yield [update, [...tasks.values()].sort(compareTasks)] as const;
  }
}

function compareTasks(a: Task, b: Task): number {
  const byNode = a.Slot === 0 ? a.Node.localeCompare(b.Node) : 0;
  return (
    a.Service.localeCompare(b.Service) || a.Slot - b.Slot || byNode || b.Created.localeCompare(a.Created)
  );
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

/**
 * Returns a callback that shows all tasks and a summary line for the service being waited on. If `isBrief`, only a
 * slow or failed wait leaves any output behind.
 */
export function progressOf(context: CliContext, isBrief: boolean) {
  const progress = new Progress(context.environment);
  let endedBefore: ReadonlySet<string> | undefined;
  return async (
    service: Service | undefined,
    all: readonly Task[],
    state: RolloutState["state"],
  ): Promise<void> => {
    endedBefore ??= new Set(all.filter(hasEnded).map(({ Id }) => Id));
    const summary = service === undefined ? "" : summaryOf(service, state);
    const tasks = all.filter(({ Id }) => endedBefore?.has(Id) !== true);
    if (isBrief && state !== "pending") await progress.clear();
    if (isBrief && state === "done") return progress.conclude();
    if (isBrief && state === "pending" && !progress.isTerminal)
      return progress.showLater(tasks.filter(isChanging).map(rowOf), summary);
    const changingFirst = [...tasks.filter(isChanging), ...tasks.filter((task) => !isChanging(task))];
    await progress.show((tasks.length > progress.maxRows ? changingFirst : tasks).map(rowOf), summary);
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
