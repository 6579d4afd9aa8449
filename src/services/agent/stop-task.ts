// Stops a task's container, and lets a writer finish.
//
// A writer is *shutting down* if its program had a handler for the stop signal, unless the kernel would discard that
// signal by the end of the usual grace period. The second check exposes programs such as Node.js, whose default
// handler only removes itself and raises the signal again, which does nothing to PID 1.
//
// The engines can't extend a stop or say whether it ended in a kill, so the agent sends both signals itself. It keeps
// a note of its progress, so that the next daemon neither restarts the clock nor repeats the stop signal, which many
// servers take as "quit now".

import { z } from "zod";
import { handlesSignal, isFatalSignal, parseSignal } from "../../containers/runtime/index.ts";
import { type Clock, maxTimerMs, within } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { TaskReport } from "../model/protocol.ts";
import { isWriter } from "../model/records.ts";
import { stopLimitOf } from "../model/stop-limit.ts";
import type { SecretFiles } from "../secrets/index.ts";
import type { ExecutorContainer } from "./executor.ts";

/** `signaled` is in Unix ms. `pid` tells the runs of a restarted container apart. */
const StopNote = z.object({ pid: z.number(), signaled: z.number(), isKilled: z.boolean() });
type StopNote = z.infer<typeof StopNote>;

const procSignals = { handlesSignal, isFatalSignal };

export interface StopContext {
  readonly secretFiles: Pick<SecretFiles, "readStopNote" | "writeStopNote">;
  /** Defaults to reading /proc. */
  readonly signals?: typeof procSignals | undefined;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Stops a running container, or continues an earlier attempt. `task` is undefined if its record is gone. */
export async function stopTask(
  context: StopContext,
  container: ExecutorContainer,
  task: FilledTask | undefined,
): Promise<void> {
  const { secretFiles, signals = procSignals, clock, signal } = context;
  const { pid, stopSignal = "SIGTERM" } = container;
  if (pid === undefined || task === undefined || !isWriter(task) || task.container.StopTimeout === 0)
    return container.stop(signal);

  const save = (note: StopNote) => secretFiles.writeStopNote(task.id, JSON.stringify(note));
  let note = noteOf(context, task);
  if (note?.pid !== pid) {
    const isHandled = await signals.handlesSignal(pid, parseSignal(stopSignal), task.container.Command.Init);
    if (!isHandled) return container.stop(signal);
    await container.kill(stopSignal);
    note = { pid, signaled: clock.now(), isKilled: false };
    save(note);
  }

  const { signaled } = note;
  const exited = container.wait(signal);
  const exitsWithin = async (seconds: number) => {
    const remainingMs = Math.max(0, signaled + seconds * 1000 - clock.now());
    return (await within(clock, Math.min(remainingMs, maxTimerMs), exited)) !== undefined;
  };
  if (await exitsWithin(task.container.StopTimeout)) return;
  if (!(await signals.isFatalSignal(pid, parseSignal(stopSignal)))) {
    if (await exitsWithin(stopLimitOf(task, task.container))) return;
    save({ ...note, isKilled: true });
  }
  await container.kill("SIGKILL");
  await exited;
}

/** Adds to a task's final status that it was killed while shutting down, if it was. */
export function withKill(
  context: StopContext,
  task: FilledTask | undefined,
  end: Omit<TaskReport, "Task">,
): Omit<TaskReport, "Task"> {
  if (task === undefined || !noteOf(context, task)?.isKilled) return end;
  const kill = `killed after ${stopLimitOf(task, task.container)}s while still shutting down`;
  return { ...end, Message: end.Message === "" ? kill : `${end.Message}; ${kill}`, IsKilled: true };
}

function noteOf({ secretFiles }: StopContext, { id }: FilledTask): StopNote | undefined {
  const text = secretFiles.readStopNote(id);
  return text === undefined ? undefined : StopNote.parse(JSON.parse(text));
}
