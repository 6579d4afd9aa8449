import type { VirtualService } from "../../balancer/index.ts";
import { nodeTable, statusOf } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader } from "../../store/index.ts";
import {
  awaitsCheck,
  closedPortTable,
  hasEnded,
  hasFailed,
  isStuck,
  type ServiceRecord,
  type TaskRecord,
  taskTable,
  virtualTable,
} from "../records.ts";
import { mayRunOn, takesTasks } from "./constraints.ts";
import { slotKey } from "./service-tasks.ts";

/** A service with what its tasks and the nodes have reported. */
export interface ServiceStatus extends ServiceRecord {
  readonly virtuals: readonly VirtualService[];
  /** The numbers of tasks that run, and that should run. */
  readonly running: number;
  readonly desired: number;
  /** Whether the last change has reached all tasks. */
  readonly isSettled: boolean;
  /** Why tasks are missing. */
  readonly problems: readonly string[];
  /** Why published ports are closed on some nodes, or in some tasks. */
  readonly closedPorts: readonly string[];
}

/** Says for each slot why its newest task does not run, unless this task is simply on its way. `tasks` has the oldest task first. */
function problemsOf(tasks: readonly TaskRecord[], isUpdating: boolean): readonly string[] {
  const ended = new Map(tasks.filter(hasEnded).map((task) => [slotKey(task), task]));
  const newest = new Map(
    tasks
      .filter(({ desiredState, state }) => desiredState === "running" && state !== "orphaned")
      .map((task) => [slotKey(task), task]),
  );
  const culpritOf = (task: TaskRecord) => {
    if (task.state === "pending" && task.message !== "") return task;
    if (isUpdating) return undefined; // the update decides what follows a failure
    if (hasFailed(task) || isStuck(task)) return task;
    return task.state === "pending" && task.notBefore > 0 ? ended.get(slotKey(task)) : undefined;
  };
  return [...newest.values()]
    .flatMap((task) => culpritOf(task) ?? [])
    .map(({ name, message }) => `task ${name} does not run: ${message}`);
}

/** Says why clients do not reach tasks that run. Tasks with the same reason share a line. */
function deafTasks(service: string, running: readonly TaskRecord[]): readonly string[] {
  return [...new Set(running.map(({ message }) => message))]
    .filter((message) => message !== "")
    .map((message) => {
      const [first, ...more] = running.filter((task) => task.message === message);
      const which = more.length === 0 ? `task ${first?.name}` : `${more.length + 1} tasks of ${service}`;
      return `a published port does not reach ${which}: ${message}`;
    });
}

/** Returns a service's tasks, the oldest first. The tasks of removed slots count as stopping, also before the manager has decided so. */
function tasksOf(reader: StoreReader, { id, spec }: ServiceRecord): readonly TaskRecord[] {
  return taskTable
    .find(reader, "service", id)
    .toSorted((a, b) => a.created - b.created)
    .map((task) => (task.slot > spec.Replicas ? { ...task, desiredState: "shutdown" } : task));
}

/** Returns how services are. */
export function statusOfServices(
  reader: StoreReader,
  services: readonly ServiceRecord[],
): readonly ServiceStatus[] {
  const states = new Map(nodeTable.list(reader).map(({ id }) => [id, statusOf(reader, id).state]));
  const isReady = (node: Id | undefined) => node !== undefined && states.get(node) === "ready";
  const nodes = nodeTable.list(reader).filter(({ id }) => states.get(id) !== "down");
  const closed = nodes.flatMap(({ id, hostname }) => {
    const ports = closedPortTable.get(reader, id) ?? [];
    return ports.map(({ Service, Message }) => ({
      virtual: Service,
      text: `a port is not fully open on node ${hostname}: ${Message}`,
    }));
  });
  return services.map((service) => {
    const { id, spec, update } = service;
    const virtuals = virtualTable.list(reader, id);
    const tasks = tasksOf(reader, service);
    const running = tasks.filter(
      ({ state, desiredState }) => state === "running" && desiredState === "running",
    );
    const served = new Set(
      [
        ...running,
        ...tasks.filter(({ state, desiredState }) => state === "complete" && desiredState === "running"),
      ].map(slotKey),
    );
    const desired =
      spec.Mode === "global"
        ? nodes.filter((node) => (isReady(node.id) && takesTasks(service, node)) || served.has(node.id))
            .length
        : spec.Replicas;
    const isUpdating = update?.state === "updating" || update?.state === "rolling-back";
    // Nobody waits for a node that cannot stop its tasks now.
    const isAwaited = (task: TaskRecord) => task.node === undefined || isReady(task.node);
    const isMoving = tasks.some(
      (task) =>
        !hasEnded(task) && (!running.includes(task) || awaitsCheck(virtuals, task)) && isAwaited(task),
    );
    const ports = closed
      .filter(({ virtual }) => virtuals.some((one) => one.id === virtual))
      .map(({ text }) => text);
    const fitsNowhere =
      spec.Mode === "global" && !nodeTable.list(reader).some((node) => mayRunOn(service, node));
    return {
      ...service,
      virtuals,
      running: running.length,
      desired,
      isSettled: !isUpdating && !isMoving && served.size === desired,
      problems:
        fitsNowhere && !isMoving && !isUpdating
          ? [`service ${spec.Name} has no task: no node that takes tasks fulfils its constraints`]
          : problemsOf(tasks, isUpdating),
      closedPorts: [...new Set([...ports, ...deafTasks(spec.Name, running)])],
    };
  });
}
