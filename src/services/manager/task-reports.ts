import { TaskState } from "../../api/index.ts";
import type { Id } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import type { TaskReport } from "../model/protocol.ts";
import {
  confirmsEnd,
  hasEnded,
  hasNewDetails,
  isTerminal,
  mayReturn,
  serviceNameOf,
  type TaskRecord,
  type TaskStatus,
  taskKey,
  taskTable,
} from "../model/records.ts";
import { volumeBindingKey, volumeBindingTable } from "../model/storage.ts";

/** Records a node's status report for one of its tasks. `now` is in Unix ms. */
export function recordReport(transaction: Transaction, node: Id, report: TaskReport, now: number): void {
  const key = taskKey({ id: report.Task, node });
  const task = taskTable.get(transaction, key);
  const status = task && statusAfter(task, report, now);
  if (task === undefined || status === undefined) return;
  const hasReplacement = mayReturn(task) && isTerminal(report.State);
  const spec = hasReplacement ? { ...task.spec, desiredState: "shutdown" as const } : task.spec;
  taskTable.put(transaction, key, { ...task, spec, status });

  // A task whose container never started wrote no data, so drop the volume bindings it created.
  if (task.status.state !== "ready" || report.State !== "rejected" || task.spec.desiredState !== "running")
    return;
  for (const [name, binding] of volumeBindingTable.entries(
    transaction,
    volumeBindingKey(serviceNameOf(task), task.slot),
  ))
    if (binding.task === task.id) volumeBindingTable.delete(transaction, name);
}

/** Returns a task's status after a report, or undefined if the report changes nothing. */
function statusAfter(task: TaskRecord, report: TaskReport, now: number): TaskStatus | undefined {
  const { State } = report;
  const known = task.status;
  if (State === "orphaned") return undefined; // only managers may set this
  // A node with stale records may try to start a canceled task, and be denied its secrets. That failure says
  // nothing about the spec, so it must not pause an update.
  if (State === "rejected" && task.spec.desiredState !== "running")
    return statusAfter(task, { ...report, State: "shutdown", Message: "" }, now);
  const reported: TaskStatus = {
    ...known,
    state: State,
    message: report.Message,
    changed: now,
    runningSince: known.runningSince ?? (State === "running" ? now : undefined),
    listeners: report.Listeners ?? known.listeners,
    isUnreachable: State === "starting" ? (report.IsUnreachable ?? known.isUnreachable) : undefined,
    isInterrupted: report.IsInterrupted,
    isKilled: report.IsKilled,
    storage: known.storage ?? report.Storage,
    hasImageVolume: known.hasImageVolume ?? report.HasImageVolume,
    warnings: report.Warnings,
    restarts: report.Restarts ?? known.restarts,
    presumedEnd: report.IsUnconfirmed && { cause: "timeout" },
  };
  if (State === known.state && hasNewDetails(task, report))
    return { ...reported, changed: known.changed, detailUpdates: (known.detailUpdates ?? 0) + 1 };
  if (mayReturn(task)) {
    if (isTerminal(State)) return reported;
    if (State !== "running" || known.presumedEnd === undefined || known.presumedEnd.isRefuted)
      return undefined;
    return { ...known, presumedEnd: { ...known.presumedEnd, isRefuted: true } };
  }
  const kill = report.IsKilled && { isKilled: report.IsKilled, message: report.Message, changed: now };
  if (hasEnded(task))
    return confirmsEnd(task, report) ? { ...known, ...kill, presumedEnd: undefined } : undefined;
  // A delayed report must not move a task back to an earlier state.
  return TaskState.options.indexOf(State) > TaskState.options.indexOf(known.state) ? reported : undefined;
}
