import { hasFailed, isStuck, type TaskRecord } from "../records.ts";
import { type ServiceTasks, slotKey } from "./service-tasks.ts";

/**
 * Replaces tasks that were created from another configuration, some at a time. When a new task fails, the update pauses or goes
 * back, as the service says. `leadsSince` is when this manager became the leader, in ms since 1970.
 */
export function continueUpdate(tasks: ServiceTasks, leadsSince: number): void {
  const { board, service } = tasks;
  const { update, taskVersion, spec } = service;
  if (update?.state !== "updating" && update?.state !== "rolling-back") return;
  const { Parallelism, Delay, Order, FailureAction, Monitor } = spec.Update;
  const isGoingBack = update.state === "rolling-back";
  const isNew = ({ version, serviceVersion }: TaskRecord) =>
    version === taskVersion && serviceVersion >= update.since;

  // A task that is restarted after every end is meant to go on running, so status 0 is a failure too.
  const isFailure = (task: TaskRecord) =>
    hasFailed(task) || isStuck(task) || (task.state === "complete" && spec.Restart.Condition === "any");
  const failures = board.of(service.id).filter((task) => isNew(task) && isFailure(task));
  const [failed] = failures;
  if (failed !== undefined && (isGoingBack || FailureAction !== "continue")) {
    const state = FailureAction === "rollback" && !isGoingBack ? "rolling-back" : "paused";
    board.endUpdate(service, state, `task ${failed.name} failed: ${failed.message}`);
    return;
  }

  const slots = [...tasks.slots().values()];
  const newest = slots.flatMap((slot) => slot.at(-1) ?? []);
  // An update that goes on after a pause finds the slots that have failed before. Each gets a new attempt, or its attempt is watched.
  const isBetweenAttempts = (task: TaskRecord) =>
    isFailure(task) || (task.state === "pending" && task.notBefore > 0);
  const outdated = newest.filter(
    (task) => task.version !== taskVersion || (!isNew(task) && isBetweenAttempts(task)),
  );
  const watched = newest.filter((task) => !outdated.includes(task) && (isNew(task) || task.failures > 0));

  const failedSlots = new Set(failures.map(slotKey));
  const waitMs = (Monitor + (outdated.length === 0 ? 0 : Delay)) * 1000;
  const doneAt = (task: TaskRecord) => {
    // While no manager led, no node could report a failure.
    if (task.state === "running") return Math.max(task.changed + waitMs, leadsSince + Monitor * 1000);
    const isOver = task.state === "complete" || failedSlots.has(slotKey(task));
    return isOver ? board.now : Number.POSITIVE_INFINITY;
  };
  const busy = watched.filter((task) => doneAt(task) > board.now);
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
