import {
  defineFindings,
  type Finding,
  isGlobal,
  isJob,
  type PortProblem,
  type ScheduleStatus,
} from "../../api/index.ts";
import { isInDoubt, type NodeRecord, stopsTasks, uniqueNameOf } from "../../cluster/index.ts";
import { compact, type Id, messageOf } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { VirtualService } from "../../network/load-balancer/index.ts";
import { whyBlocked } from "../model/blocked.ts";
import { acceptsTasks, mayRunOn } from "../model/constraints.ts";
import { isReleased, isRunOpen, type JobProgress } from "../model/jobs.ts";
import type { ClosedPort } from "../model/protocol.ts";
import {
  awaitsCheck,
  closedPortTable,
  digestOf,
  hasEnded,
  hasFailed,
  isStuck,
  isWriter,
  mayBeRunning,
  mayStillWrite,
  publishedPorts,
  type ServiceRecord,
  type SlotKey,
  slotKey,
  type TaskRecord,
  virtualTable,
} from "../model/records.ts";
import { unmetRequirement } from "../scheduler/node-filters.ts";
import { isMovable } from "../scheduler/rebalance.ts";
import { jobFailure, runProgress } from "../scheduler/scheduled-jobs.ts";
import { isWanted } from "../scheduler/slot.ts";
import { byAge, type TaskIndex } from "../scheduler/task-index.ts";
import { haveStayedUp } from "../scheduler/trial.ts";
import { exitZeroHint, isUpdating, messageWithHint } from "../scheduler/update.ts";
import { pinsOf, type StorageView, viewOf } from "../storage/pins.ts";
import { type CrashLoop, crashLoopOf } from "./crash-loop.ts";
import { proxyPortWarnings } from "./proxy-warnings.ts";
import { scheduleStatus } from "./schedule-status.ts";

const finding = defineFindings({
  "service/task-warning": (a: { message: string }) => ["warning", a.message],
  "service/keeps-exiting": (a: { service: string; task: string }) => [
    "warning",
    `service ${a.service} keeps exiting`,
    exitZeroHint,
  ],
});

/** Why a replica is not running, and the task that shows it. */
interface ReplicaProblem {
  readonly message: string;
  readonly task?: TaskRecord;
}

/** A service record plus the status derived from task and node reports. */
export interface ServiceStatus extends ServiceRecord {
  readonly virtuals: readonly VirtualService[];
  /** Running and desired task counts. */
  readonly running: number;
  readonly desired: number;
  /** For a job, the number of slots that have completed the current run. */
  readonly completed?: number;
  /** Set for a scheduled job. */
  readonly runs?: ScheduleStatus;
  /** Tasks that were last seen running but whose state is now unknown. Not included in `running`. */
  readonly unknown: number;
  /** Whether all tasks have converged on the latest spec. */
  readonly isSettled: boolean;
  /** Whether no running task is still being monitored; see scheduler/trial.ts. */
  readonly isStable: boolean;
  /** Why replacing its tasks has to wait for a node. */
  readonly waitingFor?: string | undefined;
  /** The name of a failed task whose logs may explain a problem or a failed update. */
  readonly failedTask?: string | undefined;
  readonly warnings: readonly Finding[];
  /** Set if all replicas run on one node even though another has capacity, which is named if a rebalance would use it. */
  readonly crowding?: { readonly node: string; readonly rebalanceTo: string | undefined } | undefined;
  readonly problems: readonly ReplicaProblem[];
  readonly crashLoops: readonly CrashLoop[];
  /** Reasons why published ports are unreachable on some nodes or tasks. */
  readonly closedPorts: readonly PortProblem[];
}

/** How long the scheduler may take to hand the capacity of a finished task to a waiting one. */
const rescheduleMs = 5000;

/** Node state shared by all service status computations. */
interface NodesView {
  readonly all: readonly NodeRecord[];
  readonly notDown: readonly NodeRecord[];
  readonly ready: ReadonlySet<Id>;
  /** Nodes whose tasks a change waits for: the ready ones, and those that the manager may be wrong about. */
  readonly awaited: ReadonlySet<Id>;
  readonly storage: StorageView;
  /** Routing mesh ports that nodes failed to open. `virtual` is a VirtualService ID. */
  readonly closedPorts: readonly (PortProblem & { readonly virtual: Id })[];
}

/** Computes service statuses. `index` must be consistent with `reader`; `now` is in Unix ms. */
export function statusOfServices(
  reader: StoreReader,
  index: TaskIndex,
  services: readonly ServiceRecord[],
  now: number,
  isUnknown: (task: TaskRecord) => boolean,
): readonly ServiceStatus[] {
  const known = [...index.nodes.all.values()];
  const all = known.map(({ node }) => node);
  const notDown = known.filter(({ status }) => status.state !== "down").map(({ node }) => node);
  const closedPorts = closedPortsOn(reader, notDown);
  const ready = new Set(known.filter(({ status }) => status.state === "ready").map(({ node }) => node.id));
  const awaited = ready.union(
    new Set(known.filter(({ status }) => isInDoubt(status)).map(({ node }) => node.id)),
  );
  const nodes = { all, notDown, ready, awaited, closedPorts, storage: viewOf(reader) };
  return services.map((service) => {
    try {
      const status = statusOfService(reader, service, index, nodes, now, isUnknown);
      const blocked = whyBlocked(reader, service.id);
      if (blocked === undefined) return status;
      return { ...status, isSettled: false, problems: [{ message: blocked }, ...status.problems] };
    } catch (error) {
      return unknownStatus(service, index, error);
    }
  });
}

function unknownStatus(service: ServiceRecord, index: TaskIndex, error: unknown): ServiceStatus {
  return {
    ...service,
    virtuals: [],
    running: 0,
    unknown: index.tasksOf(service.id).filter(({ status }) => status.state === "running").length,
    desired: service.spec.Replicas,
    isSettled: false,
    isStable: false,
    warnings: [],
    problems: [{ message: `cannot determine the service's status: ${messageOf(error)}` }],
    crashLoops: [],
    closedPorts: [],
  };
}

/** Collects nodes' port errors. A missing bind address is an error only if no node has the address. */
function closedPortsOn(reader: StoreReader, nodes: readonly NodeRecord[]): NodesView["closedPorts"] {
  const reports = nodes.map(({ id, hostname }) => ({
    hostname,
    ports: closedPortTable.get(reader, id) ?? [],
  }));
  const closed = reports.flatMap(({ hostname, ports }) =>
    ports
      .filter(({ Lacks }) => Lacks === undefined)
      .map(({ Service, Message }) => ({
        virtual: Service,
        Code: "port-unavailable" as const,
        Message: `a published port is not fully available on node ${hostname}: ${Message}`,
      })),
  );
  const isMissingOnAll = ({ Service, Lacks }: ClosedPort) =>
    Lacks !== undefined &&
    reports.every(({ ports }) => ports.some((one) => one.Service === Service && one.Lacks === Lacks));
  const nowhere = (reports[0]?.ports ?? []).filter(isMissingOnAll).map(({ Service, Lacks }) => ({
    virtual: Service,
    Code: "no-matching-address" as const,
    Message: `a published port is unavailable because no node has an address matching ${Lacks}`,
  }));
  return [...closed, ...nowhere];
}

function statusOfService(
  reader: StoreReader,
  service: ServiceRecord,
  index: TaskIndex,
  nodes: NodesView,
  now: number,
  isUnknown: (task: TaskRecord) => boolean,
): ServiceStatus {
  const { spec } = service;
  const virtuals = virtualTable.list(reader, service.id);
  const runs = scheduleStatus(reader, service, now);
  const {
    running,
    served,
    culprits,
    isMoving: isConverging,
  } = summarizeTasks(service, virtuals, index, nodes.awaited);
  const isAwaited = (node: NodeRecord) =>
    (nodes.awaited.has(node.id) && acceptsTasks(service, node)) || served.has(node.id);
  const desired = isGlobal(spec) ? nodes.notDown.filter(isAwaited).length : spec.Replicas;
  const isIdle = !isUpdating(service) && !isConverging;
  const fitsNowhere = isGlobal(spec) && !nodes.all.some((node) => mayRunOn(service, node));
  const ports = nodes.closedPorts
    .filter(({ virtual }) => virtuals.some(({ id }) => id === virtual))
    .map(({ Code, Message }) => [Message, { Code, Message }] as const);
  const reasonOf = (task: TaskRecord) => {
    const { node, status } = task;
    const known = node && index.nodes.all.get(node);
    return (
      messageWithHint(task) ||
      (known ? `node ${known.node.hostname} is ${known.status.state}: ${known.status.reason}` : status.state)
    );
  };
  // Operators scale to zero before touching volume data, so wait until all tasks that write to it have
  // stopped.
  const writers =
    spec.Replicas > 0 ? [] : index.tasksOf(service.id).filter((task) => isWriter(task) && mayBeRunning(task));
  const keptFor = running.find(({ status }) => status.keptFor)?.status.keptFor;
  const problems = [
    ...(keptFor?.isOverdue ? [{ message: keptFor.message }] : []),
    ...culprits.sort(byAge).map((task) => {
      const slot = index.slotsOf(service.id).get(slotKey(task)) ?? [];
      const old = slot.find((one) => mayStillWrite(one) && one.node && index.nodes.all.has(one.node));
      const message =
        old === undefined || hasEnded(task)
          ? `task ${task.name} is not running: ${reasonOf(task)}`
          : `task ${old.name} may still be running, and its replacement waits: ${reasonOf(task)}`;
      return { message, task };
    }),
    ...writers
      .filter(
        (task) =>
          (task.node && !nodes.awaited.has(task.node) && !canBeStopped(task, index)) ||
          task.status.presumedEnd?.cause === "timeout",
      )
      .map((task) => ({ message: `task ${task.name} may still be running: ${reasonOf(task)}` })),
  ];
  const unknown = running.filter(isUnknown).length;
  const slots = [...index.slotsOf(service.id).values()];
  const crashLoops = slots.flatMap((slot) => crashLoopOf(slot, now) ?? []);
  return {
    ...service,
    virtuals,
    running: running.length - unknown,
    unknown,
    desired,
    isSettled: isIdle && served.size === desired && writers.length === 0,
    isStable: haveStayedUp(spec.Update, running, now),
    waitingFor: keptFor?.isOverdue === false ? keptFor.message : undefined,
    failedTask: culprits.find(hasEnded)?.name ?? service.update?.failure?.task,
    warnings: [
      ...[...new Set(running.flatMap(({ status }) => status.warnings ?? []))].map((message) =>
        finding("service/task-warning", spec.Name, { message }),
      ),
      ...proxyPortWarnings(service, running),
      ...exitZeroWarnings(service, slots),
    ],
    crowding:
      isIdle && service.update?.state !== "paused" ? crowdingOf(service, running, index, nodes) : undefined,
    problems:
      fitsNowhere && isIdle
        ? [
            {
              message: `service ${spec.Name} has no tasks: no active node satisfies the placement constraints`,
            },
          ]
        : problems,
    crashLoops,
    closedPorts: [...new Map(ports).values(), ...unreachableTasks(service, running)],
    ...(isJob(spec) && statusOfJob(service, index, nodes, now)),
    ...(runs && { runs }),
  };
}

/** Returns the status fields that differ for a job. A failed attempt is only a problem if it was the last. */
function statusOfJob(service: ServiceRecord, index: TaskIndex, nodes: NodesView, now: number) {
  const { spec } = service;
  const progress = isRunOpen(service) ? runProgress(service, index, index.slotsOf(service.id)) : [];
  const tasksIn = (state: JobProgress["state"]) =>
    progress.flatMap((slot) => (slot.state === state && "task" in slot ? slot.task : []));
  const [active, failed, completed] = [tasksIn("active"), tasksIn("failed"), tasksIn("completed").length];
  const common = { desired: progress.length, completed, isStable: true, crowding: undefined };
  const isStopping = index.tasksOf(service.id).some((task) => isReleased(task) && !hasEnded(task));
  // A deploy doesn't run a scheduled job, so it neither waits for a run nor fails because of one. Pausing it does wait.
  if (service.schedule !== undefined)
    return { ...common, isSettled: spec.Replicas > 0 || !isStopping, failedTask: undefined, problems: [] };

  // As long as other tasks make progress, a blocked task may just be waiting for their capacity.
  const hasJustEnded = (task: TaskRecord) =>
    hasEnded(task) && Math.abs(now - task.status.changed) < rescheduleMs;
  const isBlocked =
    !index.tasksOf(service.id).some(hasJustEnded) &&
    active.every(({ status }) => status.blockedVersion === service.version);
  const problems: ReplicaProblem[] = [
    ...failed.map((task) => ({ message: jobFailure(task), task })),
    ...(isBlocked ? active : []).map(({ name, status }) => ({
      message: `task ${name} is not running: ${status.message}`,
    })),
  ];
  const awaitsNodes = isGlobal(spec) && !nodes.awaited.isSubsetOf(nodes.ready);
  if (isGlobal(spec) && progress.length === 0 && !awaitsNodes)
    problems.push({
      message: `job ${spec.Name} has no tasks: no ready node satisfies the placement constraints`,
    });
  return {
    ...common,
    isSettled: completed === progress.length && problems.length === 0 && !isStopping && !awaitsNodes,
    failedTask: failed[0]?.name,
    problems,
  };
}

/** Warns if the last two tasks of any replica exited with code 0 and were restarted. */
function exitZeroWarnings(
  { spec, taskVersion }: ServiceRecord,
  slots: readonly (readonly TaskRecord[])[],
): readonly Finding[] {
  if (isJob(spec) || spec.Restart.Condition !== "any") return [];
  const exitedZero = (task: TaskRecord) =>
    task.spec.version === taskVersion && task.status.state === "complete";
  return slots
    .flatMap((tasks) => tasks.filter(hasEnded).slice(-2).filter(exitedZero)[1] ?? [])
    .slice(0, 1)
    .map(({ name }) => finding("service/keeps-exiting", spec.Name, { service: spec.Name, task: name }));
}

function crowdingOf(
  service: ServiceRecord,
  running: readonly TaskRecord[],
  index: TaskIndex,
  nodes: NodesView,
): ServiceStatus["crowding"] {
  const [used, [template]] = [running[0]?.node, index.templatesOf(service.id, { onlyLive: true })];
  if (running.length < 2 || running.some(({ node }) => node !== used)) return undefined;
  if (template === undefined || pinsOf(nodes.storage, service, 1).length > 0) return undefined;
  // A replica stays with the host directories that it writes to.
  const { Mounts } = template.container.Command;
  const writesDirectory = ({ status }: TaskRecord) =>
    status.storage?.some((kind, at) => kind !== "disposable" && Mounts[at]?.Type === "bind");
  if (running.some(writesDirectory)) return undefined;
  const demand = { service, template, load: index.load, spread: { count: () => 0 } };
  const hasCapacity = (node: NodeRecord) =>
    node.id !== used &&
    nodes.ready.has(node.id) &&
    acceptsTasks(service, node) &&
    unmetRequirement(node, demand) === undefined;
  const [crowded, spare] = [nodes.all.find(({ id }) => id === used), nodes.all.find(hasCapacity)];
  if (crowded === undefined || spare === undefined) return undefined;
  const canMove = running.every((task) => isMovable(service, task));
  return { node: crowded.hostname, rebalanceTo: canMove ? uniqueNameOf(spare) : undefined };
}

/** Summarizes a service's task states. Tasks beyond the desired replica count are treated as stopping. */
function summarizeTasks(
  service: ServiceRecord,
  virtuals: readonly VirtualService[],
  index: TaskIndex,
  ready: ReadonlySet<Id>,
) {
  // The tasks of one version have the same ports.
  const digests = new Map<number, string>();
  const digestFor = (task: TaskRecord) => {
    const { version, template } = task.spec;
    const ports = () => index.templatesOf(service.id).find(({ id }) => id === template)?.ports ?? [];
    return digests.getOrInsertComputed(version, () =>
      digestOf(publishedPorts(virtuals, { ...task, ports: ports() })),
    );
  };
  const [running, culprits]: [TaskRecord[], TaskRecord[]] = [[], []];
  /** Slots whose task is running or has completed. */
  const served = new Set<SlotKey>();
  let isConverging = false;
  for (const [key, tasks] of index.slotsOf(service.id)) {
    const exists = typeof key !== "number" || key <= service.spec.Replicas;
    for (const task of tasks) {
      const shouldRun = exists && task.spec.desiredState === "running";
      const runs = shouldRun && task.status.state === "running";
      if (runs) running.push(task);
      if (runs || (shouldRun && task.status.state === "complete")) served.add(key);
      const isInTransition = !hasEnded(task) && (!runs || awaitsCheck(task, digestFor(task)));
      // Don't wait for what a node that is not ready cannot do.
      isConverging ||=
        isInTransition &&
        (task.node === undefined || ready.has(task.node) || (!shouldRun && canBeStopped(task, index)));
    }
    const culprit = exists ? culpritOf(tasks, service, ready) : undefined;
    if (culprit !== undefined) culprits.push(culprit);
  }
  return { running, served, culprits, isMoving: isConverging };
}

function canBeStopped({ node }: TaskRecord, index: TaskIndex): boolean {
  const known = node && index.nodes.all.get(node);
  return known !== undefined && stopsTasks(known.status);
}

/** Returns the task whose status explains why a replica is down. Ignores tasks starting normally. */
export function culpritOf(
  slot: readonly TaskRecord[],
  service: ServiceRecord,
  ready: Pick<ReadonlySet<Id>, "has">,
): TaskRecord | undefined {
  const task = slot.findLast(isWanted);
  if (task === undefined) return undefined;
  if (!hasEnded(task) && task.status.blockedVersion === service.version) return task;
  const isStarting = !hasEnded(task) && task.status.state !== "running";
  const cannotMove =
    task.onlyNode !== undefined || task.status.state === "starting" || task.status.cannotMove;
  if (isStarting && cannotMove && task.node !== undefined && !ready.has(task.node)) return task;
  if (isUpdating(service)) return undefined; // the update handles failures itself
  if (hasFailed(task) || isStuck(task)) return task;
  return task.status.state === "pending" && task.spec.notBefore > 0 ? slot.findLast(hasEnded) : undefined;
}

/** Explains why running tasks are unreachable on their published ports, grouped by reason. */
function unreachableTasks({ spec }: ServiceRecord, running: readonly TaskRecord[]): readonly PortProblem[] {
  // A task without any listener may be slow to start, or a worker whose debugger is off.
  const isUnreachable = running.every(
    ({ status: { listeners } }) =>
      !listeners?.isSilent &&
      spec.Ports.every(({ Target, Protocol }) => listeners?.closed.includes(`${Target}/${Protocol}`)),
  );
  const reasons = new Map<string, Pick<TaskRecord, "name" | "status"> & { readonly count: number }>();
  for (const { name, status } of running.filter((task) => task.status.message !== "").sort(byAge))
    reasons.set(status.message, { name, status, count: (reasons.get(status.message)?.count ?? 0) + 1 });
  return Array.from(reasons, ([message, { name, status, count }]) => {
    const which = count === 1 ? `task ${name}` : `${count} tasks of ${spec.Name}`;
    const Code = status.listeners?.closed[0]?.endsWith("/udp") ? "no-udp-listener" : "no-tcp-listener";
    const Message = `cannot reach ${which} on a published port: ${message}`;
    const flags = compact({
      IsUnreachable: isUnreachable || undefined,
      IsUnused: status.listeners?.hasUnused,
    });
    return { Code, Message, ...flags };
  });
}
