import { hasFailed, type TaskRecord } from "../records.ts";
import type { ServiceTasks } from "./service-tasks.ts";

/**
 * Replaces tasks that were created from another configuration, some at a time. When a new task fails, the update pauses or goes
 * back, as the service says.
 */
export function continueUpdate(tasks: ServiceTasks): void {
  const { board, service } = tasks;
  const { update, taskVersion, spec } = service;
  if (update?.state !== "updating" && update?.state !== "rolling-back") return;
  const { Parallelism, Delay, Order, FailureAction, Monitor } = spec.Update;
  const isGoingBack = update.state === "rolling-back";
  const isNew = ({ version, serviceVersion }: TaskRecord) =>
    version === taskVersion && serviceVersion >= update.since;

  const failed = board.of(service.id).find((task) => isNew(task) && hasFailed(task));
  if (failed !== undefined && (isGoingBack || FailureAction !== "continue")) {
    const state = FailureAction === "rollback" && !isGoingBack ? "rolling-back" : "paused";
    board.endUpdate(service, state, `task ${failed.name} failed: ${failed.message}`);
    return;
  }

  const slots = [...tasks.slots().values()];
  const newest = slots.flatMap((slot) => slot.at(-1) ?? []);
  const outdated = newest.filter(({ version }) => version !== taskVersion);
  const waitMs = (Monitor + (outdated.length === 0 ? 0 : Delay)) * 1000;
  const doneAt = (task: TaskRecord) => {
    if (task.state === "running") return task.changed + waitMs;
    const isOver = task.failures > 0 || task.state === "complete" || hasFailed(task);
    return isOver ? board.now : Number.POSITIVE_INFINITY;
  };
  const busy = newest.filter((task) => isNew(task) && doneAt(task) > board.now);
  for (const task of busy) board.lookAgainAt(doneAt(task));
  if (outdated.length + busy.length === 0)
    board.endUpdate(service, isGoingBack ? "rolled-back" : "completed", update.message);

  // A task that does not run serves nobody, so it need not wait for its turn.
  const running = outdated.filter(({ state }) => state === "running");
  const idle = outdated.filter(({ state }) => state !== "running");
  for (const task of idle) {
    const predecessor = slots.find((slot) => slot.at(-1) === task)?.at(-2);
    if (predecessor?.version === taskVersion) tasks.stop(task);
    else tasks.replace(task, { startFirst: false });
  }
  const free = Parallelism === 0 ? running.length : Math.max(0, Parallelism - busy.length - idle.length);
  for (const task of running.slice(0, free)) tasks.replace(task, { startFirst: Order === "start-first" });
  if (Order === "stop-first") stopPredecessors(tasks);
}

/** Stops the outdated tasks that have a successor already. They are left from a step with the order start-first, which may be stuck. */
function stopPredecessors(tasks: ServiceTasks): void {
  const { taskVersion } = tasks.service;
  for (const slot of tasks.slots().values()) {
    const newest = slot.at(-1);
    if (newest?.version !== taskVersion) continue;
    for (const task of slot.filter(({ version }) => version !== taskVersion)) {
      tasks.stop(task);
      if (newest.state === "pending") tasks.board.change(newest, { after: task.id, message: "" });
    }
  }
}
