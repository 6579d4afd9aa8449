// `weft service run` runs its command as a temporary job, which lives as long as the client's request. The
// manager that serves the request renews a lease on the job, so the leader can remove it if that manager dies.

import type { ServiceRun, ServiceRunEvent } from "../api/index.ts";
import type { ClusterNode, ManagerDeps } from "../cluster/index.ts";
import { type Id, messageOf, WeftError } from "../core/index.ts";
import { surveyVolumes } from "./cluster-volumes.ts";
import { followChanges } from "./manager/follow-changes.ts";
import { Services } from "./manager/services.ts";
import { jobProgress, oneOffLeaseMs } from "./model/jobs.ts";
import { logsRpc } from "./model/protocol.ts";
import { hasEnded, isBeingPrepared, serviceTable, type TaskRecord } from "./model/records.ts";

const renewIntervalMs = oneOffLeaseMs / 5;

/** Runs a one-off command. Throws if its job cannot be created, and reports later errors as events. */
export async function* runOneOff(
  node: ClusterNode,
  reference: string,
  request: ServiceRun,
  disconnected: AbortSignal,
): AsyncIterable<ServiceRunEvent> {
  const { manager } = node;
  const services = Services.of(manager);
  const claims = await surveyVolumes(node, [services.find(reference).spec]);
  const { id, spec } = await services.createOneOff(reference, request, claims);
  const done = new AbortController();
  const signal = AbortSignal.any([disconnected, done.signal]);
  const removed = holdLease(manager, id, signal);
  try {
    yield { Kind: "created", Job: spec.Name };
    const task = await untilTask(
      manager,
      id,
      (one) => one.node !== undefined && !isBeingPrepared(one),
      signal,
    );
    const exitCode = untilTask(manager, id, hasEnded, signal).then(exitCodeOf);
    exitCode.catch((error: unknown) => done.abort(error)); // a lost task's output would never end
    yield* outputOf(node, task, signal);
    yield { Kind: "exited", ExitCode: await exitCode };
  } catch (error) {
    // The response has begun, so a thrown error would reach the client only as a broken connection.
    if (!disconnected.aborted) yield { Kind: "failed", Message: messageOf(error) };
  } finally {
    done.abort();
    await removed;
  }
}

/** Renews a job's lease until `signal` aborts, then removes the job. Never throws. */
async function holdLease(manager: ManagerDeps, id: Id, signal: AbortSignal): Promise<void> {
  const { store, clock } = manager;
  const renew = () =>
    store.transact((transaction) => {
      const job = serviceTable.get(transaction, id);
      if (job?.oneOff)
        serviceTable.put(transaction, id, { ...job, oneOff: { ...job.oneOff, renewed: clock.now() } });
    });
  // A lease outlasts several failed renewals, and its expiry makes up for a failed removal.
  const relyOnLease = () => {};
  while (!signal.aborted) await clock.sleep(renewIntervalMs, signal).then(renew).catch(relyOnLease);
  await Services.of(manager).remove(id).catch(relyOnLease);
}

/** Waits until a job's task meets `condition`. Throws TASK_NOT_RUNNING if it is blocked or the job is gone. */
async function untilTask(
  manager: ManagerDeps,
  id: Id,
  condition: (task: TaskRecord) => boolean,
  signal: AbortSignal,
): Promise<TaskRecord> {
  for await (const _ of followChanges(manager, signal)) {
    const job = serviceTable.get(manager.store, id);
    if (job === undefined) break;
    const progress = jobProgress(job, Services.of(manager).index.tasksOf(id));
    if (progress.state === "due") continue;
    const { task } = progress;
    if (condition(task)) return task;
    if (task.status.blockedVersion !== undefined)
      throw new WeftError("TASK_NOT_RUNNING", `cannot start task ${task.name}: ${task.status.message}`);
  }
  throw new WeftError("TASK_NOT_RUNNING", "the command was stopped because its job was removed");
}

function exitCodeOf({ name, status: { state, exitCode, message } }: TaskRecord): number {
  if (state === "complete") return 0;
  if (exitCode !== undefined) return exitCode;
  throw new WeftError("TASK_NOT_RUNNING", `task ${name} failed: ${message || "stopped by its node"}`);
}

/** Streams a task's output until its container exits, resuming after a lost connection. */
async function* outputOf(
  { nodeRpc }: ClusterNode,
  { name, service, node }: TaskRecord,
  signal: AbortSignal,
): AsyncIterable<ServiceRunEvent> {
  const request = { service, follow: true, untilExit: true };
  const options = { nodes: node ? [node] : [], idleMs: Number.POSITIVE_INFINITY, signal };
  for await (const { items, failure } of nodeRpc.stream(logsRpc, request, options)) {
    if (failure !== undefined)
      throw new WeftError("NODE_UNREACHABLE", `cannot read the output of task ${name}: ${failure}`);
    for (const { Stream, Text, IsPartial } of items.filter((item) => "Task" in item))
      yield { Kind: "output", Stream, Text: IsPartial ? Text : `${Text}\n` };
  }
}
