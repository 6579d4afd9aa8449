// Restarts a crashed task in place while no manager is available, if a local volume binds it to this node.
//
// Until the managers receive a task's final report, they assume that it may be running, and they don't move its
// volume or start another writer. A restart is therefore safe only if that report was never sent, since a report
// that fails may still have arrived. So a task needs a *permit* to restart, which it gets when it first starts
// and loses before its end is reported. The permit survives a daemon restart but not a reboot: operators power
// a node off before they give its data to another one.

import { z } from "zod";
import {
  type ClusterNode,
  isManagerUnavailable,
  maxMessageLength,
  type NodeRecords,
} from "../../cluster/index.ts";
import { type Id, statusMessageOf, WeftError, within } from "../../core/index.ts";
import { reportTasks } from "../manager/routes.ts";
import type { FilledTask } from "../model/placeholders.ts";
import { LocalRestarts, type TaskReport } from "../model/protocol.ts";
import { serviceNameOf } from "../model/records.ts";
import { failuresAfter, restartDelayMs } from "../model/restart-policy.ts";
import type { SecretFiles } from "../secrets/index.ts";
import { isPath } from "../storage/mounts.ts";
import { isBound, storageTable } from "../storage/record.ts";
import { unreportedRestore } from "../storage/recovery.ts";
import { localTask } from "./local-tasks.ts";
import { prepareStorage, type StartContext, startExclusively } from "./task-storage.ts";

const Permit = z.object({
  /** When the current run began, in Unix ms. */
  started: z.number(),
  /** The number of consecutive failures before the current run. */
  failures: z.number(),
  restarts: LocalRestarts.optional(),
});
type Permit = z.infer<typeof Permit>;

/** How long a manager has to respond, and the pause before asking again. */
const probeMs = { timeout: 2000, pause: 1000 } as const;

type Status = Omit<TaskReport, "Task">;

interface RestartContext extends StartContext {
  readonly node: Pick<ClusterNode, "records" | "managers">;
  readonly secretFiles: Pick<SecretFiles, "readPermit" | "writePermit">;
  readonly report: (status: Status) => void;
}

/** The task runner's steps. `serve` returns when the container exits or becomes unhealthy. */
interface Steps {
  readonly serve: (
    task: FilledTask,
    report: RestartContext["report"],
    signal: AbortSignal,
  ) => Promise<Status>;
  readonly stop: () => Promise<unknown>;
}

/** Call this just before a task's first start. */
export function permitRestarts(context: RestartContext, { id, spec }: FilledTask): void {
  putPermit(context, id, { started: context.clock.now(), failures: spec.failures });
}

/** Serves a task, restarting it while no manager is available. Returns the status that ends it. */
export async function serveWithRestarts(
  context: RestartContext,
  assigned: FilledTask,
  steps: Steps,
  signal: AbortSignal,
): Promise<Status> {
  const { clock } = context;
  const { id } = assigned;
  let crash = await serveOnce(context, assigned, steps, signal);
  let end = crash;
  while (end.State === "failed" || end.State === "complete") {
    const [permit, policy] = [permitOf(context, id), boundTask(context, id)?.spec.restart];
    if (permit === undefined || policy === undefined) return end;
    const run = { hasFailed: end.State !== "complete", ranMs: clock.now() - permit.started };
    const failures = failuresAfter(policy, { ...run, failures: permit.failures });
    if (failures === undefined) return end;

    await steps.stop(); // an unhealthy container is still running
    if (await findsManager(context, restartDelayMs(policy, failures), signal)) return end;

    const restarts = {
      count: (permit.restarts?.count ?? 0) + 1,
      reason: crash.Message.slice(0, maxMessageLength),
    };
    const task = boundTask(context, id); // the records may have changed during the delay
    if (task === undefined) return end;
    putPermit(context, id, { ...permit, started: clock.now(), failures });
    try {
      await restart(context, task, signal);
    } catch (error) {
      signal.throwIfAborted();
      end = {
        State: "failed",
        Message: `${crash.Message}, and failed to restart: ${statusMessageOf(error)}`,
      };
      continue;
    }
    putPermit(context, id, { started: clock.now(), failures, restarts });
    // Like a new task, it gets traffic only once it is ready.
    const starting: FilledTask = { ...task, status: { ...task.status, state: "starting" } };
    end = crash = await serveOnce(context, starting, steps, signal);
  }
  return end;
}

/** Serves one run of the container, adding any earlier restarts to its reports. */
function serveOnce(context: RestartContext, task: FilledTask, { serve }: Steps, signal: AbortSignal) {
  const Restarts = permitOf(context, task.id)?.restarts;
  const report = (status: Status) => context.report({ ...status, ...(Restarts && { Restarts }) });
  const ended = new AbortController();
  return serve(task, report, AbortSignal.any([signal, ended.signal])).finally(() => ended.abort());
}

/** Returns a task's current record, if this node has the current copy of its data. */
function boundTask({ node: { records } }: RestartContext, id: Id): FilledTask | undefined {
  const task = localTask(records, id);
  return task && isBoundHere(records, task) ? task : undefined;
}

/** The managers never replace a task on another node while its volume is here. After a restore, it may not be. */
function isBoundHere(records: NodeRecords, task: FilledTask): boolean {
  const own = [...records.all(storageTable).values()]
    .filter((record) => record.node.id === task.node && isBound(record))
    .filter(({ source, directory }) => !isPath(source) && directory === undefined)
    .filter(({ users }) =>
      users.some(
        ({ service, slot, isFormer }) => service === serviceNameOf(task) && slot === task.slot && !isFormer,
      ),
    );
  return (
    unreportedRestore(records) === undefined &&
    own.length > 0 &&
    own.every(({ state }) => state === "current")
  );
}

/** Looks for a manager with quorum for at least `waitMs`. Sends empty reports, which are safe to lose. */
async function findsManager({ node, clock }: RestartContext, waitMs: number, signal: AbortSignal) {
  const due = clock.monotonic() + waitMs;
  for (;;) {
    const responds = node.managers.call(reportTasks, { Tasks: [] }).then(
      () => true,
      (error: unknown) => !isManagerUnavailable(error), // such as NODE_REMOVED
    );
    if (await within(clock, probeMs.timeout, responds)) return true;
    const remainingMs = due - clock.monotonic();
    if (remainingMs <= 0) return false;
    await clock.sleep(Math.min(remainingMs, probeMs.pause), signal);
  }
}

/** Starts the exited container after the same storage checks as a new task. It keeps its secrets and logs. */
async function restart(context: RestartContext, task: FilledTask, signal: AbortSignal): Promise<void> {
  const container = await context.executor.find(task.id);
  if (container === undefined) throw new WeftError("CONTAINER_NOT_FOUND", "its container no longer exists");
  const storage = await prepareStorage(context, task);
  const start = async () => {
    signal.throwIfAborted();
    await container.start();
  };
  await startExclusively(context, task, storage, start, signal);
}

function permitOf({ secretFiles }: RestartContext, id: Id): Permit | undefined {
  const text = secretFiles.readPermit(id);
  return text === undefined ? undefined : Permit.parse(JSON.parse(text));
}

function putPermit({ secretFiles }: RestartContext, id: Id, permit: Permit): void {
  secretFiles.writePermit(id, JSON.stringify(permit));
}
