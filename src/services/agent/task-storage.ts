// Node-side handling of persistent data: classifies a task's mounts and lists the node's volumes.

import { opendirSync, statSync } from "node:fs";
import { opendir, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Mount } from "../../api/index.ts";
import type { NodeRecords } from "../../cluster/index.ts";
import { isOnNetworkFileSystem, programsOf, type WriterGuard } from "../../containers/index.ts";
import { type Clock, isWeftError, messageOf, stackLabel, systemCodeOf, WeftError } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { ImageConfig, NodeVolume, StorageKind, SurveyedCopy } from "../model/protocol.ts";
import { hasEnded, type TaskSpec } from "../model/records.ts";
import { isStorage, mayPersistWrites, normalized, volumeKind } from "../storage/mounts.ts";
import type { Executors, StoredVolume, TaskExecutor } from "./executor.ts";
import { localTask } from "./local-tasks.ts";
import { assertSettled, slotMountsOf } from "./slot-volumes.ts";
import { assertCurrent } from "./stale-copies.ts";

export interface StartContext {
  readonly node: { readonly records: NodeRecords };
  readonly executor: TaskExecutor;
  readonly writers: Pick<WriterGuard, "start">;
  readonly clock: Clock;
}

/** How often a task checks whether the copy that it replaces has exited. */
const stoppingPollMs = 250;

/**
 * Checks that a task's mounts will work, creates its new volumes, and returns the kind of each mount. Throws
 * INVALID_OPTION for a missing host path, VOLUME_NOT_FOUND for a bound volume that has disappeared,
 * VOLUME_CONFLICT for a stale copy or a missing network mount, and the executor's errors.
 */
export async function prepareMounts(
  { container, spec }: Pick<FilledTask, "container"> & Partial<Pick<FilledTask, "spec">>,
  executor: TaskExecutor,
  hostname: string,
  isShared = isOnNetworkFileSystem,
): Promise<StorageKind[]> {
  const { Mounts, Devices = [], Rootfs } = container.Command;
  for (const { Source } of Devices) await isDirectory("device", Source);
  if (Rootfs !== "") await isDirectory("rootfs", Rootfs);
  const named = Mounts.filter(({ Type, Source }) => Type === "volume" && Source !== "");
  const existing = new Map(
    (named.length === 0 ? [] : await executor.volumes()).map((volume) => [volume.Name, volume]),
  );
  for (const { Source } of named) assertPresent(Source, existing.get(Source), spec, hostname);

  const kindOf = async (mount: Mount): Promise<StorageKind> => {
    const isFile =
      mount.Type === "bind" && !(await isDirectory("bind source", mount.Source, mount.CreateSource));
    if (isFile || !mayPersistWrites(mount)) return "disposable";
    if (mount.Type === "bind") return (await isShared(mount.Source)) ? "network" : "directory";
    const volume = existing.get(mount.Source);
    // Prefer the labels in the service spec, because an existing volume's labels can't be updated.
    return volume === undefined
      ? volumeKind(mount.Volume)
      : kindOfVolume({ ...volume, Labels: mount.Volume?.Labels ?? volume.Labels });
  };
  const kinds = await Promise.all(Mounts.map(kindOf));
  const unshared = Mounts.find(
    ({ Source }, at) => kinds[at] === "directory" && spec?.sharedDirectories?.includes(normalized(Source)),
  );
  if (unshared !== undefined)
    throw new WeftError(
      "VOLUME_CONFLICT",
      `directory ${unshared.Source} is on the local disk of ${hostname}, but the data is on a network file system. Mount that on this node too, or start without the data with --abandon-data`,
    );
  for (const { Source, Volume } of named)
    await executor.prepareVolume({ Name: Source, Labels: {}, Options: {}, ...Volume });
  return kinds;
}

function assertPresent(
  name: string,
  volume: StoredVolume | undefined,
  spec: TaskSpec | undefined,
  hostname: string,
): void {
  if (volume !== undefined) assertCurrent(volume, hostname);
  else if (spec?.requiredVolumes?.includes(name))
    throw new WeftError(
      "VOLUME_NOT_FOUND",
      `volume ${name} has disappeared from node ${hostname}, or belongs to another engine there (see weft volume ls --all-nodes). Restore it, or start over with an empty volume: weft volume release --node ${hostname} ${name}`,
    );
}

/** What a node has found out about a task's storage before starting it. */
interface PreparedStorage {
  /** The result of {@link prepareMounts}. */
  readonly kinds: StorageKind[];
  readonly slotMounts: readonly Mount[];
  readonly image: ImageConfig | undefined;
}

/** Prepares the storage of a task whose image is present. Throws like {@link prepareMounts}. */
export async function prepareStorage(
  { node, executor }: StartContext,
  task: FilledTask,
): Promise<PreparedStorage> {
  const { Image } = task.container.Command;
  const kinds = await prepareMounts(task, executor, node.records.own?.hostname ?? "");
  const image = Image === undefined ? undefined : await executor.imageConfig(Image);
  return { kinds, slotMounts: slotMountsOf(task, image?.Volumes), image };
}

/** Checks and creates a slot's volumes. This must wait for the start, since the previous task may supply them. */
async function prepareSlotVolumes(
  { node, executor }: StartContext,
  task: FilledTask,
  mounts: readonly Mount[],
): Promise<void> {
  if (mounts.length === 0) return;
  await assertSettled(node.records, executor, task);
  const existing = new Map((await executor.volumes()).map((volume) => [volume.Name, volume]));
  for (const { Source, Volume } of mounts) {
    assertPresent(Source, existing.get(Source), task.spec, node.records.own?.hostname ?? "");
    await executor.prepareVolume({ Name: Source, Labels: {}, Options: {}, ...Volume });
  }
}

/**
 * Calls `start` unless the task would be a second copy; see containers/writers.ts. Waits for a copy that is
 * being stopped. Throws VOLUME_IN_USE, and like {@link prepareMounts} for the slot's volumes.
 */
export async function startExclusively<T>(
  context: StartContext,
  task: FilledTask,
  { kinds, slotMounts, image }: PreparedStorage,
  start: () => Promise<T>,
  signal: AbortSignal,
): Promise<T> {
  const { node, executor, writers, clock } = context;
  const { Command, Labels } = task.container;
  const stored = Command.Mounts.filter((mount, at) => isStorage(mount, task.spec.failover, kinds[at]));
  const candidate = {
    name: task.name,
    programs: programsOf(Command, image),
    labels: Labels,
    mounts: [...stored, ...slotMounts],
    volumes: () => executor.volumes(),
    sharesWith: (id: string) => mayShare(task, localTask(node.records, id)),
  };
  for (; ; await clock.sleep(stoppingPollMs, signal))
    try {
      await prepareSlotVolumes(context, task, slotMounts);
      return await writers.start(candidate, start);
    } catch (error) {
      const other = isWeftError(error, "VOLUME_IN_USE") ? error.details.task : undefined;
      if (typeof other !== "string" || !isStopping(localTask(node.records, other))) throw error;
    }
}

/** Whether two copies may write to the same storage without consent: the managers allow that within one file. */
function mayShare(task: FilledTask, other: FilledTask | undefined): boolean {
  if (other === undefined || task.spec.isOneOff || other.spec.isOneOff) return false;
  if (other.service === task.service) return other.slot !== task.slot;
  const stack = task.container.Labels[stackLabel];
  return stack !== undefined && other.container.Labels[stackLabel] === stack && !isStopping(other);
}

function isStopping(task: FilledTask | undefined): boolean {
  return task?.spec.desiredState !== "running" || hasEnded(task);
}

async function isDirectory(what: string, path: string, isCreatedAtStart = false): Promise<boolean> {
  try {
    return (await stat(path)).isDirectory();
  } catch (cause) {
    const isMissing = cause instanceof Error && "code" in cause && cause.code === "ENOENT";
    if (isMissing && isCreatedAtStart) return true;
    throw new WeftError(
      "INVALID_OPTION",
      isMissing ? `${what} path does not exist: ${path}` : `cannot use ${what} ${path}: ${messageOf(cause)}`,
      { cause },
    );
  }
}

/** Assumes that any non-local volume driver provides network storage. */
export function kindOfVolume(volume: StoredVolume): StorageKind {
  return volume.Driver === "local" ? volumeKind(volume) : "network";
}

/** Lists this node's volumes across executors. */
export async function nodeVolumes({ runtime, engine }: Executors): Promise<readonly NodeVolume[]> {
  const found: NodeVolume[] = [];
  for (const executor of engine.isAdded ? [engine, runtime] : [runtime])
    for (const volume of await executor.volumes()) {
      const { Name, Labels, Engine } = volume;
      const UsedBy = [...(await executor.usersOf(Name))];
      found.push({ Name, Labels, Engine, Created: contentOf(volume).Created, UsedBy });
    }
  return found;
}

/** Returns whether a volume is empty, and when its directory was created. */
export function contentOf({
  Driver,
  Options,
  Mountpoint,
}: StoredVolume): Pick<SurveyedCopy, "IsEmpty" | "Created"> {
  if (Driver !== "local" || Options.device !== undefined) return { IsEmpty: false }; // it may not be mounted now
  try {
    const directory = opendirSync(Mountpoint);
    const first = directory.readSync();
    directory.closeSync();
    return { IsEmpty: first === null, Created: statSync(Mountpoint).birthtimeMs };
  } catch {
    return { IsEmpty: false }; // assume that it has data
  }
}

/** Bounds the search of a host directory that has only subdirectories. */
const maxSearchedDirectories = 256;

/**
 * Describes what is at a host path. Returns undefined if the path does not exist. Empty subdirectories are not data,
 * because mounting a path below this one creates them.
 */
export async function contentAt(path: string): Promise<"file" | "empty" | "data" | undefined> {
  const directories = [path];
  try {
    for (const directory of directories)
      for await (const entry of await opendir(directory)) {
        if (entry.name === "lost+found") continue; // a freshly formatted disk has one
        if (!entry.isDirectory() || directories.length > maxSearchedDirectories) return "data";
        directories.push(join(directory, entry.name));
      }
    return "empty";
  } catch (error) {
    // Assume that a path has data if it is unreadable, or changes during the search.
    if (directories.length > 1) return "data";
    if (systemCodeOf(error) === "ENOENT") return undefined;
    return systemCodeOf(error) === "ENOTDIR" ? "file" : "data";
  }
}
