import type { Command } from "commander";
import type { Service, Task } from "../../api/index.ts";
import { hasEnded } from "../../api/status/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";
import { Progress, type ProgressRow } from "../text/progress.ts";

/** The options of commands that wait for a service's tasks. */
export interface WaitOptions {
  readonly detach?: boolean;
  readonly quiet?: boolean;
}

/** Adds the {@link WaitOptions}. */
export function addWaitOptions(command: Command): Command {
  return command
    .option("-d, --detach", "Do not wait for the tasks")
    .option("-q, --quiet", "Show no progress while waiting");
}

/**
 * Waits until the last change of each service has reached its tasks, and shows the tasks meanwhile. Prints what keeps a service from
 * settling, and throws ExitError then.
 */
export async function waitForServices(
  context: CliContext,
  names: readonly string[],
  { detach = false, quiet = false }: WaitOptions,
): Promise<void> {
  if (detach || names.length === 0) return;
  const showProgress = quiet ? async () => {} : progressOf(context);
  const warnings: string[] = []; // they would disturb the progress on a terminal
  let settled = 0;
  for await (const { services, tasks } of follow(context, names)) {
    for (const service of services.slice(settled)) {
      await showProgress(service, tasks);
      const failure = failureOf(service);
      if (failure !== undefined) {
        await context.printWarnings(warnings);
        throw new ExitError(1, failure);
      }
      if (!service.Settled) break;
      warnings.push(...service.Problems, ...service.ClosedPorts);
      settled++;
    }
    if (settled === names.length) break;
  }
  await context.printWarnings(warnings);
}

/** Yields services with all their tasks after each change. If the daemon ends the stream, the next request gets the reason. */
async function* follow({ client }: CliContext, names: readonly string[]) {
  for (;;) {
    const tasks = new Map<string, Task>();
    for await (const { Services, Tasks, Forgotten } of client.serviceProgress({ Services: [...names] })) {
      for (const task of Tasks) tasks.set(task.Id, task);
      for (const id of Forgotten) tasks.delete(id);
      yield { services: Services, tasks: [...tasks.values()].sort(inListOrder) };
    }
  }
}

function inListOrder(a: Task, b: Task): number {
  const byNode = a.Slot === 0 ? a.Node.localeCompare(b.Node) : 0;
  return (
    a.Service.localeCompare(b.Service) || a.Slot - b.Slot || byNode || b.Created.localeCompare(a.Created)
  );
}

/** Says why it is no use to wait for a service. The problems of a settled service are only warnings. */
function failureOf(service: Service): string | undefined {
  const { Settled, Problems, UpdateStatus, Spec } = service;
  const reason = failureOfLastChange(service) ?? (Settled ? undefined : Problems[0]);
  if (reason === undefined) return undefined;
  const undo = UpdateStatus?.State === "paused" ? `, or undo it by weft service rollback ${Spec.Name}` : "";
  return `service ${Spec.Name} exists, but ${reason}: see weft service ps ${Spec.Name}${undo}`;
}

/** Returns how the last change of a service has failed. Undefined if it has not failed, or if its rollback still runs. */
function failureOfLastChange({ UpdateStatus, Updated }: Service): string | undefined {
  if (UpdateStatus === undefined) return undefined;
  const { State, Message, Changed } = UpdateStatus;
  if (Message === "") return undefined; // only a failed task gives an update a message
  if (State === "rolling-back") return undefined;
  // A change that replaces no task, such as `weft service scale`, keeps the status of the update before it.
  const isOfEarlierChange = Date.parse(Changed) < Date.parse(Updated);
  return isOfEarlierChange ? undefined : `its update is ${State}: ${Message}`;
}

/** Returns a function that shows the tasks of all services, and sums up the service for which the command waits. */
function progressOf(context: CliContext): (service: Service, all: readonly Task[]) => Promise<void> {
  const progress = new Progress(context.environment);
  let endedBefore: ReadonlySet<string> | undefined;
  return async (service, all) => {
    endedBefore ??= new Set(all.filter(hasEnded).map(({ Id }) => Id));
    const tasks = all.filter(({ Id }) => endedBefore?.has(Id) !== true);
    const movingFirst = [...tasks.filter(isMoving), ...tasks.filter((task) => !isMoving(task))];
    await progress.show(
      (tasks.length > progress.mostRows ? movingFirst : tasks).map(rowOf),
      summaryOf(service),
    );
  };
}

function isMoving(task: Task): boolean {
  return !hasEnded(task) && (task.State !== "running" || task.DesiredState !== "running");
}

function rowOf(task: Task): ProgressRow {
  const isStopping = task.DesiredState === "shutdown" && !hasEnded(task);
  return [task.Name, task.Node, isStopping ? "stopping" : task.State, task.Message && `(${task.Message})`];
}

function summaryOf({ Spec, Running, Desired, UpdateStatus }: Service): string {
  const state = UpdateStatus?.State;
  const update = state === "updating" || state === "rolling-back" ? `, ${state}` : "";
  return `service ${Spec.Name}: ${Running} of ${Desired} tasks run${update}`;
}
