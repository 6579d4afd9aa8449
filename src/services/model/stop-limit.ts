import { defaultStopTimeout, type TaskContainer } from "../../api/index.ts";
import { isWriter, type TaskRecord } from "./records.ts";

/** How long a writer that is shutting down may take if its service sets no grace period, in seconds. */
const writerStopTimeout = 300;

/** Returns the longest time from a task's stop signal to SIGKILL, in seconds. */
export function stopLimitOf(task: TaskRecord, { StopTimeout, IsStopTimeoutSet }: TaskContainer): number {
  const isSet = IsStopTimeoutSet || StopTimeout !== defaultStopTimeout;
  return isWriter(task) && !isSet ? writerStopTimeout : StopTimeout;
}

/** Says what a command is waiting for, if a task that must stop is a writer. */
export function shutdownWait(task: TaskRecord, container: TaskContainer): string | undefined {
  if (!isWriter(task) || task.spec.isHeld) return undefined;
  return `waiting up to ${stopLimitOf(task, container)}s for it to save its data and exit`;
}
