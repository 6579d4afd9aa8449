// An anonymous volume belongs to its slot. The node mounts a named volume in its place, and tells the managers when
// that holds a file, because from then on the slot must stay on this node.
//
// A container that an earlier version of weft started has real anonymous volumes. Their files move to the slot's
// volumes after it exits and before its end is reported, so a crash in between only repeats the move.

import { resolve } from "node:path";
import { Mount } from "../../api/index.ts";
import type { NodeRecords } from "../../cluster/index.ts";
import { holdsFile, moveVolume, type VolumeFiles } from "../../containers/volumes/index.ts";
import { type Clock, compact, stackLabel, WeftError } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { TaskReport } from "../model/protocol.ts";
import { mayBeRunning, serviceNameOf } from "../model/records.ts";
import { anonymousTargets, slotVolume } from "../storage/mounts.ts";
import type { ExecutorContainer, TaskExecutor } from "./executor.ts";
import { localTask } from "./local-tasks.ts";

type Status = Omit<TaskReport, "Task">;
type Report = (status: Status) => void;

/** How often an empty volume is checked for files. */
const filePollMs = 1000;

/** Returns the mounts that stand in for a task's anonymous volumes. `declared` are its image's `VOLUME` paths. */
export function slotMountsOf(task: FilledTask, declared: readonly string[] = []): readonly Mount[] {
  if (!task.spec.keepsVolumes) return [];
  const { Command, Labels } = task.container;
  const Volume = { Options: {}, Labels: compact({ [stackLabel]: Labels[stackLabel] }) };
  return anonymousTargets(Command.Mounts, declared)
    .filter((path) => !task.secrets?.some(({ target }) => resolve("/", target) === path))
    .map((Target) => {
      const asked = Command.Mounts.find((mount) => resolve("/", mount.Target) === Target);
      const Source = slotVolume(serviceNameOf(task), task.slot, Target);
      return Mount.parse({ ...asked, Type: "volume", Source, Target, Volume });
    });
}

/** Replaces a task's anonymous volumes with the result of {@link slotMountsOf}. */
export function withSlotMounts(task: FilledTask, slotMounts: readonly Mount[]): FilledTask {
  const { Command } = task.container;
  const others = Command.Mounts.filter(
    ({ Target }) => !slotMounts.some((mount) => mount.Target === resolve("/", Target)),
  );
  return {
    ...task,
    container: { ...task.container, Command: { ...Command, Mounts: [...others, ...slotMounts] } },
  };
}

/** Lists the volumes of a container that belong to its slot, each with the mount that the slot's next task gets. */
function slotVolumesIn(container: ExecutorContainer, task: FilledTask) {
  const volumes = container.volumes();
  const targets = volumes.map(({ target }) => target);
  return slotMountsOf(task, targets).flatMap((mount) =>
    volumes.filter(({ target }) => target === mount.Target).map((volume) => ({ ...volume, mount })),
  );
}

/**
 * Returns a `report` that adds the state of a running container's slot volumes. Until `signal` aborts, the last
 * report is repeated when one of them gets its first file.
 */
export function watchSlotVolumes(
  { clock, report }: { readonly clock: Clock; readonly report: Report },
  task: FilledTask,
  container: ExecutorContainer,
  signal: AbortSignal,
): Report {
  const volumes = slotVolumesIn(container, task);
  if (volumes.length === 0) return report;
  let empty = volumes.filter(({ directory }) => !holdsFile(directory));
  let last: Status | undefined;
  const send: Report = (status) => {
    last = status;
    report({
      ...status,
      Anonymous: volumes.map((one) => ({ Target: one.target, HasFiles: !empty.includes(one) })),
    });
  };
  const poll = async () => {
    while (empty.length > 0) {
      await clock.sleep(filePollMs, signal);
      const before = empty.length;
      empty = empty.filter(({ directory }) => !holdsFile(directory));
      if (empty.length < before && last !== undefined) send(last);
    }
  };
  poll().catch(() => {}); // only the sleep rejects, on abort
  return send;
}

/**
 * Returns what the final report says about the slot volumes of a container that has exited, after moving any real
 * anonymous volumes there. Throws the executor's and file system errors, and VOLUME_COPY_FAILED.
 */
export async function settleSlotVolumes(
  {
    executor,
    files,
    signal,
  }: { readonly executor: TaskExecutor; readonly files: VolumeFiles; readonly signal: AbortSignal },
  task: FilledTask,
  container: ExecutorContainer,
): Promise<Pick<Status, "Anonymous">> {
  if (!mayBeRunning(task)) return {}; // a later task has newer data
  const Anonymous = [];
  for (const { target, directory, isAnonymous, mount } of slotVolumesIn(container, task)) {
    const kept = isAnonymous ? await createdDirectory(executor, mount) : directory;
    if (isAnonymous && holdsFile(directory)) await moveVolume(directory, kept, files, signal);
    Anonymous.push({ Target: target, HasFiles: holdsFile(kept) });
  }
  return Anonymous.length === 0 ? {} : { Anonymous };
}

async function createdDirectory(executor: TaskExecutor, { Source, Volume }: Mount): Promise<string> {
  await executor.prepareVolume({ Name: Source, Labels: {}, Options: {}, ...Volume });
  const volume = (await executor.volumes()).find(({ Name }) => Name === Source);
  if (volume === undefined)
    throw new WeftError("VOLUME_NOT_FOUND", `volume ${Source} was removed while in use`);
  return volume.Mountpoint;
}

/** Throws VOLUME_IN_USE, with `details.task`, if the slot's files may still be in another task's anonymous volume. */
export async function assertSettled(
  records: NodeRecords,
  executor: TaskExecutor,
  task: FilledTask,
): Promise<void> {
  for (const id of (await executor.tasks()).filter((id) => id !== task.id)) {
    // A task without a record may be from a removed service with the same name.
    const other = localTask(records, id);
    if (other && !(other.service === task.service && other.slot === task.slot && mayBeRunning(other)))
      continue;
    const container = await executor.find(id);
    const volume = container && slotVolumesIn(container, task).find(({ isAnonymous }) => isAnonymous);
    if (volume !== undefined)
      throw new WeftError(
        "VOLUME_IN_USE",
        `an earlier version of weft started task ${other?.name ?? id}, so it can't share its data in ${volume.target}. Update the service once with the order stop-first`,
        { details: { task: id } },
      );
  }
}
