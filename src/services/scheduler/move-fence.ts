// Keeps tasks away from volumes that are being moved. Their replacements stay pending until the move ends, and
// then follow the storage records as usual.

import { nodeTable } from "../../cluster/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { fillTask } from "../model/placeholders.ts";
import {
  hasEnded,
  mayBeRunning,
  serviceNameOf,
  type TaskRecord,
  type TaskTemplate,
  taskTable,
} from "../model/records.ts";
import { includesVolume, type MoveRecord } from "../model/volume-move.ts";
import { slotVolume } from "../storage/mounts.ts";
import type { ServiceSlot } from "./slot.ts";
import { templateFor } from "./task-index.ts";

/** Whether a task mounts a moving volume on the source or target node, or might once it is placed. */
function touchesMove(
  reader: StoreReader,
  move: MoveRecord,
  task: TaskRecord,
  template: TaskTemplate,
): boolean {
  const node = task.node ?? task.onlyNode;
  if (node !== undefined && node !== move.from && node !== move.to) return false;
  const { Mounts } = fillTask(task, template, nodeTable.get(reader, move.from)).container.Command;
  const isOwn = (name: string) => name.startsWith(slotVolume(serviceNameOf(task), task.slot, "/"));
  return (
    Mounts.some(({ Type, Source }) => Type === "volume" && includesVolume(move, Source)) ||
    move.volumes.some(({ name }) => isOwn(name))
  );
}

/** Returns the tasks that may still be using the moving volumes on the source node. */
export function movingTasks(reader: StoreReader, move: MoveRecord): readonly TaskRecord[] {
  return taskTable
    .list(reader, `${move.from}/`)
    .filter((task) => mayBeRunning(task) && touchesMove(reader, move, task, templateFor(reader, task)));
}

/** Whether a task must not run until the current move ends. */
export function isFenced({ cluster }: ServiceSlot, task: TaskRecord): boolean {
  return (
    cluster.move?.state === "copying" &&
    touchesMove(cluster.reader, cluster.move, task, cluster.templateOf(task))
  );
}

/** Replaces fenced tasks with pending ones. Tasks that have exited are left to the restart policy. */
export function stopFenced(slot: ServiceSlot): void {
  const { wanted } = slot;
  for (const task of wanted.filter((one) => !hasEnded(one) && isFenced(slot, one)))
    if (task.node === undefined)
      slot.setStatus(task, { message: "waiting for a volume move", blockedVersion: undefined });
    else {
      slot.stop(task);
      if (task === wanted.at(-1)) slot.add(task);
    }
}
