import type { AuthConfig } from "../../api/index.ts";
import { type ClusterNode, isManagerUnavailable, weightOf } from "../../cluster/index.ts";
import { canonicalName, shippedIdOf } from "../../containers/images/index.ts";
import {
  connectionsIn,
  HealthChecker,
  listensOnIpv6,
  resolveCheck,
  type WriterGuard,
} from "../../containers/index.ts";
import type { VolumeFiles } from "../../containers/volumes/index.ts";
import {
  type AttachedProcess,
  type Clock,
  type ConcurrencyLimit,
  compact,
  deepEqual,
  defaultPrefix,
  isWeftError,
  type Jobs,
  type KeyedLock,
  messageOf,
  selectorsMayOverlap,
  statusMessageOf,
  type TerminalSize,
  unlessAborted,
  WeftError,
  waitUntil,
} from "../../core/index.ts";
import { ttlSeconds } from "../../network/dns/index.ts";
import type { Backend, MeshPort, VirtualService } from "../../network/load-balancer/index.ts";
import { fetchLogin } from "../manager/routes.ts";
import { gatewayNetworkOf } from "../model/gateway-network.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { TaskReport } from "../model/protocol.ts";
import {
  hasEnded,
  isBeingPrepared,
  isWriter,
  mayBeRunning,
  mayReturn,
  meshPortsOf,
  virtualIdOf,
  virtualTable,
} from "../model/records.ts";
import type { SecretFiles } from "../secrets/index.ts";
import type { ShippedImages } from "../shipping/shipped-images.ts";
import { unreportedRestore } from "../storage/recovery.ts";
import { discardFiles } from "./discard-files.ts";
import type { ExecutorContainer, TaskExecutor } from "./executor.ts";
import { untilReplaceable } from "./keep-unhealthy.ts";
import { permitRestarts, serveWithRestarts } from "./local-restarts.ts";
import { localTask } from "./local-tasks.ts";
import { drainProxies } from "./proxy-drain.ts";
import { settleSlotVolumes, watchSlotVolumes, withSlotMounts } from "./slot-volumes.ts";
import { type StopContext, stopTask, withKill } from "./stop-task.ts";
import { type Connection, checkListeners, type PortHistory, portsWithClients } from "./task-listeners.ts";
import { type AddressesOf, withHostAddresses } from "./task-ports.ts";
import {
  listenersOf,
  portsOf,
  type ReadinessContext,
  readyTimeoutMs,
  startPollMs,
  untilReady,
} from "./task-readiness.ts";
import { withSecrets } from "./task-secrets.ts";
import { prepareStorage, startExclusively } from "./task-storage.ts";
import { taskWarnings } from "./task-warnings.ts";

type Status = Omit<TaskReport, "Task">;

/** Lets a client start a prepared one-off task. Closing the session stops the task. */
interface OneOffSession {
  readonly attach: (request: { readonly Size: TerminalSize }) => Promise<AttachedProcess>;
  readonly close: () => void;
}

export interface TaskContext extends StopContext, ReadinessContext {
  readonly node: Pick<ClusterNode, "records" | "managers"> & {
    readonly networks: Pick<ClusterNode["networks"], "catchUp">;
  };
  readonly secretFiles: StopContext["secretFiles"] &
    Pick<SecretFiles, "write" | "remove" | "readPermit" | "writePermit" | "removePermit">;
  readonly executor: TaskExecutor;
  readonly writers: Pick<WriterGuard, "start" | "writersOf">;
  readonly shipped: Pick<ShippedImages, "archive" | "unusedImages">;
  readonly files: VolumeFiles;
  readonly addressesOf: AddressesOf;
  readonly clock: Clock;
  readonly jobs: Jobs;
  /** Limits concurrent task starts on this host. */
  readonly starts: ConcurrencyLimit;
  /** Held while an image is being pulled or garbage-collected. Keyed by canonical image name. */
  readonly pulls: KeyedLock;
  /** The one-off tasks that are waiting for their client, by task ID. */
  readonly sessions: Map<string, OneOffSession>;
  /** Called with the PID of a running task, even if a previous daemon started it. */
  readonly onRun?: ((task: FilledTask, pid: number) => void) | undefined;
  /** Lists a namespace's recent connections. Defaults to querying the kernel. */
  readonly connectionsIn?: typeof connectionsIn | undefined;
  /** Whether `weft trace` made a connection. */
  readonly isProbe?: ((connection: Connection) => boolean) | undefined;
  /** Whether this node can't start containers for lack of disk space. */
  readonly isDiskFull?: (() => boolean) | undefined;
  /** Aborted on daemon shutdown. The container keeps running. */
  readonly signal: AbortSignal;
  /** Aborted on host shutdown, which stops tasks that write persistent data. */
  readonly hostShutdown: AbortSignal;
}

/** How long to wait for other nodes to learn of a backend's removal and for short requests to finish. */
const drainMs = 2000;
/** How long a one-off task waits for its client. */
const attachTimeoutMs = 60_000;
/**
 * How often to check a task's ports. Checks are more frequent while a listener or its first client is missing. Conntrack
 * remembers even a connection that was reset for ten seconds, so no client goes unnoticed.
 */
const listenerPollMs = { first: 500, missing: 2000, unused: 9000, present: 60_000 } as const;

/**
 * Drives a task's lifecycle from start to container removal. Every step is idempotent, so this can be called
 * again after an error or crash. A container with no task record is stopped and removed.
 */
export async function runTask(context: TaskContext, id: string): Promise<void> {
  const { node, signal, hostShutdown } = context;
  const record = () => localTask(node.records, id);
  const shouldRun = (task = record()) =>
    task?.spec.desiredState === "running" &&
    (!hasEnded(task) || mayReturn(task)) &&
    !(hostShutdown.aborted && isWriter(task));

  const task = record();
  const shutdown = new AbortController();
  let end: Status = { State: "shutdown", Message: "" };
  if (task !== undefined && shouldRun()) {
    const stop = () => shutdown.abort();
    until(context, () => !shouldRun(), AbortSignal.any([signal, shutdown.signal])).then(stop, stop);
    try {
      end = await serveWithRestarts(
        context,
        task,
        {
          serve: (current, report, ended) => serve({ ...context, report }, current, ended),
          stop: () => stopContainer(context, id),
        },
        shutdown.signal,
      );
    } catch (error) {
      if (shouldRun() || signal.aborted) throw error;
    } finally {
      stop();
    }
  }

  if (end.State === "rejected") context.report(end); // report now, in case the next engine call fails too
  const container = await stopContainer(context, id);
  context.secretFiles.removePermit(id); // first, so that the container can't be restarted once its data has moved
  const last = record() ?? task;
  end = withKill(context, record(), end);
  context.report({ ...end, ...(container && last && (await settleSlotVolumes(context, last, container))) });
  // Only the stop note knows of a kill, so keep it until the managers do.
  if (end.IsKilled) await until(context, () => isEndRecorded(record()), signal);
  context.secretFiles.remove(id);

  if (container === undefined) return until(context, () => record() === undefined, signal);
  if (last !== undefined && !hostShutdown.aborted)
    await discardFiles(node.records, last, container, (isDone) => until(context, isDone, signal), signal);
  await until(context, () => record() === undefined, signal); // keep the logs readable until the record is deleted
  await (await context.executor.find(id))?.remove();
}

function isEndRecorded(task: FilledTask | undefined): boolean {
  return task === undefined || !mayBeRunning(task);
}

/** Drains and stops a task's container if it is running. Returns the container, if there is one. */
async function stopContainer(context: TaskContext, id: string): Promise<ExecutorContainer | undefined> {
  const container = await context.executor.find(id);
  if (container?.pid !== undefined) {
    await drain(context, container, localTask(context.node.records, id));
    await stopTask(context, container, localTask(context.node.records, id));
  }
  return container;
}

/** Starts a task if needed and routes traffic to it once ready. Returns when it exits or fails. */
async function serve(context: TaskContext, task: FilledTask, signal: AbortSignal): Promise<Status> {
  const { executor } = context;
  // A previous daemon may have started the container. In that case the task must not be marked rejected,
  // which would imply that it never ran.
  const hasStarted = task.status.state === "ready" && (await executor.find(task.id)) !== undefined;
  const isResumed = hasStarted || !isBeingPrepared(task);
  if (!isResumed) {
    // A backup can catch a task that was about to start. Its data may have moved on since, so start over.
    if (isWriter(task) && unreportedRestore(context.node.records) !== undefined)
      return { State: "shutdown", Message: "" };
    try {
      await prepareAndStart(context, task, signal);
    } catch (error) {
      // These errors are not the task's fault. If the disk is full, the node tells the manager, which
      // reschedules the task.
      const isFull = isWeftError(error, "DISK_FULL") || isWeftError(error, "ETCD_FULL");
      if (isManagerUnavailable(error) || isFull || signal.aborted) throw error;
      return { State: "rejected", Message: statusMessageOf(error) };
    }
  }
  // The client has disconnected, either just now or when the previous daemon stopped.
  if (task.spec.isOneOff) return { State: "shutdown", Message: "" };
  const container = await executor.find(task.id);
  if (container?.pid === undefined) {
    const removed: Status = { State: "failed", Message: "container was removed externally" };
    const end = container ? await untilExit(container, signal) : removed;
    return isResumed ? { ...end, IsInterrupted: true } : end;
  }
  const exited = untilExit(container, signal);
  context.onRun?.(task, container.pid);
  const report = watchSlotVolumes(context, task, container, signal);
  const unhealthy = whileHealthy({ ...context, report }, task, container, signal).then(
    (Message): Status => ({ State: "failed", Message }),
  );
  return Promise.race([exited, unhealthy]);
}

/** Pulls the image, prepares mounts, waits for any task being replaced to stop, and starts the container. */
async function prepareAndStart(context: TaskContext, task: FilledTask, signal: AbortSignal): Promise<void> {
  const { node, executor, starts, report } = context;
  if (task.status.state !== "ready") report({ State: "preparing", Message: "" });
  const login = async () =>
    task.spec.hasLogin && (await node.managers.call(fetchLogin, { Task: task.id })).AuthConfig;
  await pullImage(context, task, login, signal);
  const storage = await unlessAborted(signal, prepareStorage(context, task));
  const { kinds: Storage, slotMounts } = storage;
  const prepare = async () => {
    signal.throwIfAborted();
    await node.networks.catchUp(task.container.Networks.map(({ Network }) => Network));
    const placed = withSlotMounts(withHostAddresses(task, context.addressesOf), slotMounts);
    return withSecrets(placed, node.managers, context.secretFiles, storage.image?.Volumes);
  };
  const prepared = task.spec.isHeld && (await starts.run(prepare));
  const exclusively = <T>(start: () => Promise<T>) => startExclusively(context, task, storage, start, signal);
  if (prepared) {
    const Anonymous = slotMounts.map(({ Target }) => ({ Target, HasFiles: false }));
    report({ State: "ready", Message: "", Storage, ...(Anonymous.length > 0 && { Anonymous }) });
    await until(context, () => localTask(node.records, task.id)?.spec.isHeld === undefined, signal);
    if (task.spec.isOneOff)
      return serveOneOff(
        context,
        task,
        (size) => exclusively(() => executor.startAttached(prepared, size)),
        signal,
      );
  }
  await exclusively(() =>
    starts.run(async () => {
      if ((await executor.find(task.id)) !== undefined) return;
      signal.throwIfAborted();
      const startable = prepared ?? (await prepare());
      if (Storage.includes("local") || slotMounts.length > 0) permitRestarts(context, task);
      await executor.start(startable);
    }),
  );
}

/** Starts a one-off task when its client attaches. Returns once the client has left, or if none arrives. */
async function serveOneOff(
  { sessions, clock, report }: TaskContext,
  task: FilledTask,
  start: (size: TerminalSize) => Promise<AttachedProcess>,
  signal: AbortSignal,
): Promise<void> {
  let started: Promise<AttachedProcess> | undefined;
  const attach: OneOffSession["attach"] = async ({ Size }) => {
    if (!sessions.delete(task.id)) throw new WeftError("TASK_NOT_RUNNING", `task ${task.name} has stopped`);
    started = start(Size);
    const process = await started;
    report({ State: "running", Message: "" });
    return process;
  };
  const closed = new Promise<void>((close) => {
    sessions.set(task.id, { attach, close });
    clock.sleep(attachTimeoutMs, signal).then(() => started === undefined && close(), close);
  });
  report({ State: "starting", Message: "" });
  try {
    await unlessAborted(signal, closed);
  } finally {
    sessions.delete(task.id);
    await Promise.allSettled([started]); // cleanup must see the container, and errors go to the client
  }
}

/**
 * Pulls a task's image. A slow registry delays only the tasks that use this image, and they can still be
 * stopped while they wait.
 */
export async function pullImage(
  { executor, pulls, shipped }: Pick<TaskContext, "executor" | "pulls" | "shipped">,
  task: Pick<FilledTask, "container">,
  login: () => Promise<AuthConfig | undefined>,
  signal: AbortSignal,
) {
  const { Image } = task.container.Command;
  if (Image === undefined) return;
  const pull = async () => {
    signal.throwIfAborted();
    const id = shippedIdOf(Image);
    if (id !== undefined) return executor.pull(Image, undefined, signal, () => shipped.archive(id));
    await executor.pull(Image, await login(), signal);
  };
  await unlessAborted(signal, pulls.run(canonicalName(Image), pull));
}

/** Waits for a container to exit, and returns the task's final status. */
async function untilExit(container: ExecutorContainer, signal: AbortSignal): Promise<Status> {
  const code = await container.wait(signal);
  if (code === null)
    return { State: "failed", Message: "stopped without an exit code, possibly because the node rebooted" };
  if (code === 0) return { State: "complete", Message: "exited with code 0" };
  // 137 means SIGKILL. An OOM kill can go unreported if the kernel log is unreadable, so it cannot be ruled out.
  const hint = code === 137 ? " (killed, possibly out of memory)" : "";
  const cause = (await container.wasOomKilled()) ? " (out of memory)" : hint;
  return { State: "failed", Message: `exited with code ${code}${cause}` };
}

/**
 * Keeps a container in its service's backend pool until the container becomes unhealthy, then returns the
 * reason.
 */
async function whileHealthy(
  context: TaskContext,
  task: FilledTask,
  container: ExecutorContainer,
  signal: AbortSignal,
): Promise<string> {
  const check = resolveCheck(task.health, container.health);
  const jobs = context.jobs.group(signal, "services");
  const health =
    check && new HealthChecker(container, check, context.clock, jobs.add(`health check of ${task.name}`));
  let { report } = context;
  if (task.status.state !== "running" && !mayReturn(task)) {
    report({ State: "starting", Message: "" });
    const isConnected = () =>
      container.endpoints().filter((endpoint) => endpoint.record().state === "connected").length >=
      task.container.Networks.length;
    const times = { timeoutMs: readyTimeoutMs, intervalMs: startPollMs.first, signal };
    if (!(await waitUntil(context.clock, times, isConnected)))
      return "timed out waiting for the engine to connect the container to its weft networks";
    const { awaitedPorts, probationMs } = task.spec;
    if (health || awaitedPorts || probationMs || portsOf(context, task).length > 0)
      await joinPeers(task, container);
    const serveEarly = () => registerBackend(context, task, container, { weight: nodeWeight(context) });
    const readiness = await untilReady(context, { task, container, health, serveEarly }, signal);
    if (readiness.state === "unhealthy") return readiness.message;
    if (readiness.state === "proven")
      report = (status) => context.report({ ...status, PassedProbation: true });
  }
  return Promise.race([
    serveTraffic({ ...context, report }, task, container, signal),
    ...(health ? [untilReplaceable(context, task.id, health, jobs.add(`task ${task.name}`), signal)] : []),
  ]);
}

function nodeWeight({ node }: TaskContext): number {
  return weightOf(node.records.own ?? { labels: {} });
}

async function findClients(context: TaskContext, container: ExecutorContainer, ports: readonly number[]) {
  if (ports.length === 0) return [];
  const connections = await (context.connectionsIn ?? connectionsIn)(`/proc/${container.pid}/ns/net`, ports);
  const fromClients = connections.filter((connection) => !context.isProbe?.(connection));
  return portsWithClients(container, ports, fromClients);
}

/** Makes a starting container discoverable by other tasks. Existing backends are left unchanged. */
async function joinPeers(task: FilledTask, container: ExecutorContainer): Promise<void> {
  for (const endpoint of container.endpoints()) {
    if (endpoint.record().join?.backend !== undefined) continue;
    const service = virtualIdOf(task.service, endpoint.networkId);
    await endpoint.setBackend({ service, weight: 0, isStarting: true });
  }
}

/**
 * Registers a container as a service backend and reports it as running. Repeats that when its weight, ports or
 * listeners change. Returns the reason if the kernel rejects its rules. Rejects on abort.
 */
async function serveTraffic(
  context: TaskContext,
  task: FilledTask,
  container: ExecutorContainer,
  signal: AbortSignal,
): Promise<string> {
  const { records } = context.node;
  const start = context.clock.monotonic();
  let registered: Pick<Backend, "weight" | "acceptsIpv6"> | undefined;
  // A server stays one while it is idle. Its replacement needs clients of its own, so that one stray connection
  // doesn't turn a worker into a server for good.
  const used = [...(task.status.listeners?.served ?? [])];
  let history: PortHistory = { used, targets: task.status.listeners?.targets ?? [] };
  for (;;) {
    signal.throwIfAborted();
    const [weight, ports] = [nodeWeight(context), portsOf(context, task)];
    const ipv6Ports = meshPortsOf(records.all(virtualTable).values(), task).filter(mayHaveIpv6Clients);
    const isListening = listensOnIpv6(ipv6Ports, listenersOf(context, container));
    const wanted = { weight, acceptsIpv6: isListening ?? registered?.acceptsIpv6 };
    try {
      // Whether IPv6 can reach the task also depends on the host's firewall, which may have changed.
      if (isListening || !deepEqual(wanted, registered))
        await registerBackend(context, task, container, wanted);
      registered = wanted;
    } catch (error) {
      if (!isWeftError(error, "KERNEL") || task.status.state === "running") throw error;
      // An exiting container also causes kernel errors, and its exit code is the better explanation.
      await context.clock.sleep(drainMs, signal);
      return `cannot load the task's load-balancing rules: ${messageOf(error)}. Run weft doctor on the node`;
    }

    const listeners = listenersOf(context, container);
    const { Message, Listeners, candidates, openTargets } = checkListeners(
      task,
      container,
      ports,
      listeners,
      history,
    );
    history = { used, targets: Listeners.targets ?? [], lastOpen: openTargets };
    const isProxied = container.endpoints().some((one) => one.record().join?.backend?.acceptsIpv6 === false);
    const proxiedIpv6 = isListening ? "no-address" : "no-listener";
    const Warnings = taskWarnings(task, container, records);
    context.report({
      State: "running",
      Message,
      Listeners: isProxied && isListening !== undefined ? { ...Listeners, proxiedIpv6 } : Listeners,
      ...(Warnings.length > 0 && { Warnings }),
    });

    const found = await findClients(context, container, candidates);
    used.push(...found);
    if (found.length > 0) continue;

    const done = new AbortController();
    const waiting = AbortSignal.any([signal, done.signal]);
    const state =
      Message !== "" && Listeners.hasUnused !== true
        ? "missing"
        : candidates.length > 0
          ? "unused"
          : "present";
    const pauseMs = listenerPauseMs(context.clock.monotonic() - start, state);
    await Promise.race([
      until(
        context,
        () => nodeWeight(context) !== weight || !deepEqual(ports, portsOf(context, task)),
        waiting,
      ),
      context.clock.sleep(pauseMs, waiting),
    ]).finally(() => done.abort());
  }
}

/** Returns when to check a task's ports again. A young task may still be opening some, so the pause grows with its age. */
function listenerPauseMs(ageMs: number, state: "missing" | "unused" | "present"): number {
  if (state === "missing") return listenerPollMs.missing;
  return Math.min(listenerPollMs.first * (1 + Math.floor(ageMs / 2000)), listenerPollMs[state]);
}

/** If `acceptsIpv6` is unknown, as during a server's reload, the last result stands and connections stay open. */
async function registerBackend(
  { node }: TaskContext,
  task: FilledTask,
  container: ExecutorContainer,
  { weight, acceptsIpv6 }: Pick<Backend, "weight" | "acceptsIpv6">,
): Promise<void> {
  const gateway = gatewayNetworkOf(task.container, node.records.networks);
  await Promise.all(
    container.endpoints().map((endpoint) =>
      endpoint.setBackend({
        service: virtualIdOf(task.service, endpoint.networkId),
        weight,
        version: task.spec.version,
        ...(gateway && gateway.id !== endpoint.networkId
          ? { secondary: true }
          : compact({ acceptsIpv6: acceptsIpv6 ?? endpoint.record().join?.backend?.acceptsIpv6 })),
      }),
    ),
  );
}

function mayHaveIpv6Clients({ on }: MeshPort): boolean {
  return selectorsMayOverlap(on, defaultPrefix(6));
}

/** Removes a container from DNS and load balancing, then waits for clients to stop selecting it. */
async function drain(
  context: TaskContext,
  container: ExecutorContainer,
  task: FilledTask | undefined,
): Promise<void> {
  const { node, clock, signal } = context;
  const services: VirtualService[] = [];
  for (const endpoint of container.endpoints()) {
    const backend = endpoint.record().join?.backend;
    if (backend === undefined || backend.isStarting) continue;
    await endpoint.setBackend({ ...backend, weight: 0 });
    services.push(...[...node.records.all(virtualTable).values()].filter(({ id }) => id === backend.service));
  }
  // Without a VIP, clients may keep using the task's address until the DNS TTL expires.
  const cachedMs = services.some(({ vips }) => vips.length === 0) ? ttlSeconds * 1000 : 0;
  if (services.length === 0) return;
  // A task that has failed is of no use to the requests that it still has.
  const isPlanned = task?.spec.desiredState === "shutdown";
  await Promise.all([clock.sleep(drainMs + cachedMs, signal), isPlanned && drainProxies(context, task)]);
}

/** Waits for `condition`, rechecking it whenever the node's records change. Rejects on abort. */
function until(
  { node, hostShutdown }: TaskContext,
  condition: () => boolean,
  signal: AbortSignal,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const check = () => {
      if (!signal.aborted && !condition()) return;
      unsubscribe();
      signal.removeEventListener("abort", check);
      hostShutdown.removeEventListener("abort", check);
      if (signal.aborted) reject(signal.reason);
      else resolve();
    };
    const unsubscribe = node.records.changes.subscribe(check);
    signal.addEventListener("abort", check);
    hostShutdown.addEventListener("abort", check);
    check();
  });
}
