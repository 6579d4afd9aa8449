import { hasFailed, isStuck, type ServiceRecord, slotKey, type TaskRecord } from "../records.ts";
import { isWanted, type ServiceSlot } from "./slot.ts";
import type { TaskBoard } from "./task-board.ts";
import { byAge } from "./task-index.ts";

/** No task has this slot. A decision that concerns a whole service is due there. */
export const wholeService = 0;

/** Whether a service's tasks are being replaced. */
export function isUpdating({ update }: Pick<ServiceRecord, "update">): boolean {
  return update?.state === "updating" || update?.state === "rolling-back";
}

/**
 * Replaces tasks that were created from another configuration, some at a time. When a new task fails, the update pauses or goes
 * back, as the service says. This step looks at all slots of the service.
 */
export function continueUpdate(board: TaskBoard, service: ServiceRecord): void {
  const { update, taskVersion, spec } = service;
  if (update === undefined || !isUpdating(service)) return;
  const { Parallelism, Delay, Order, FailureAction, Monitor } = spec.Update;
  const { leadsSince, mostSlots } = board.facts;
  const isGoingBack = update.state === "rolling-back";
  const isNew = ({ spec: { version, serviceVersion } }: TaskRecord) =>
    version === taskVersion && serviceVersion >= update.since;
  const slots = board.tasksBySlot(service.id);

  // A task that is restarted after every end is meant to go on running, so status 0 is a failure too.
  const isFailure = (task: TaskRecord) =>
    hasFailed(task) ||
    isStuck(task) ||
    (task.status.state === "complete" && spec.Restart.Condition === "any");
  const failures = slots.flatMap((tasks) => tasks.filter((task) => isNew(task) && isFailure(task)));
  const [failed] = failures.sort(byAge);
  if (failed !== undefined && (isGoingBack || FailureAction !== "continue")) {
    const state = FailureAction === "rollback" && !isGoingBack ? "rolling-back" : "paused";
    board.endUpdate(service, state, `task ${failed.name} failed: ${failed.status.message}`);
    return;
  }

  const newest = slots.flatMap((tasks) => tasks.findLast(isWanted) ?? []);
  // An update that goes on after a pause finds the slots that have failed before. Each gets a new attempt, or its attempt is watched.
  const isBetweenAttempts = (task: TaskRecord) =>
    isFailure(task) || (task.status.state === "pending" && task.spec.notBefore > 0);
  const isOutdated = (task: TaskRecord) =>
    task.spec.version !== taskVersion || (!isNew(task) && isBetweenAttempts(task));
  const outdated = newest.filter(isOutdated);
  const watched = newest.filter((task) => !isOutdated(task) && (isNew(task) || task.spec.failures > 0));

  const failedSlots = new Set(failures.map(slotKey));
  const waitMs = (Monitor + (outdated.length === 0 ? 0 : Delay)) * 1000;
  const doneAt = (task: TaskRecord) => {
    // While no manager led, no node could report a failure.
    if (task.status.state === "running")
      return Math.max(task.status.changed + waitMs, leadsSince + Monitor * 1000);
    const isOver = task.status.state === "complete" || failedSlots.has(slotKey(task));
    return isOver ? board.now : Number.POSITIVE_INFINITY;
  };
  const busy = watched.filter((task) => doneAt(task) > board.now);
  const whole = board.slot(service, wholeService);
  for (const task of busy) whole.lookAgainAt(doneAt(task));
  if (outdated.length + busy.length === 0)
    board.endUpdate(service, isGoingBack ? "rolled-back" : "completed", update.message);

  // A task that does not run serves nobody, so it need not wait for its turn.
  const running = outdated.filter(({ status }) => status.state === "running");
  const idle = outdated.filter(({ status }) => status.state !== "running");
  const free = Parallelism === 0 ? running.length : Math.max(0, Parallelism - busy.length - idle.length);
  const next = [...idle.sort(byAge), ...(free === 0 ? [] : running.sort(byAge).slice(0, free))];
  for (const task of next.slice(0, mostSlots)) {
    const slot = board.slot(service, slotKey(task));
    if (task.status.state === "running") slot.replace(task, { startFirst: Order === "start-first" });
    else if (slot.wanted.at(-2)?.spec.version === taskVersion) slot.stop(task);
    else slot.replace(task, { startFirst: false });
  }
}

/** Stops the outdated tasks that have a successor already. They are left from a step with the order start-first, which may be stuck. */
export function stopPredecessors(slot: ServiceSlot): void {
  const { service } = slot;
  if (!isUpdating(service) || service.spec.Update.Order !== "stop-first") return;
  const { wanted } = slot;
  const newest = wanted.at(-1);
  if (newest?.spec.version !== service.taskVersion) return;
  for (const task of wanted.filter(({ spec }) => spec.version !== service.taskVersion)) {
    slot.stop(task);
    if (newest.status.state === "pending") {
      slot.setSpec(newest, { after: task.id });
      slot.setStatus(newest, { message: "", refusedVersion: undefined });
    }
  }
}
