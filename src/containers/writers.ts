// Keeps a second copy of a program away from files that the first one is writing.
//
// A *second copy* runs the same program (see programs.ts) as a running container, and both have a writable mount
// of the same volume or of overlapping directories. A database's own lock file doesn't stop it, because each
// copy has its own process IDs. Different programs may share storage, as a backup tool and a server do.

import { realpath, stat } from "node:fs/promises";
import type { Mount, Volume } from "../api/index.ts";
import {
  type Clock,
  compact,
  KeyedLock,
  multipleWritersLabel,
  taskLabel,
  WeftError,
  within,
} from "../core/index.ts";
import type { ContainerRecord } from "./container-record.ts";
import type { ImageCommand } from "./image-defaults.ts";
import { type Program, programOf, programsOf } from "./programs.ts";

/** A running container with writable storage. */
export interface Writer {
  readonly name: string;
  readonly program: Program;
  readonly labels: Readonly<Record<string, string>>;
  /** The results of {@link locationOf} for its writable mounts. */
  readonly locations: readonly string[];
}

/** Lists one engine's running containers that write to any of `locations`, or above or below one. */
export type WriterSource = (locations: readonly string[]) => Promise<readonly Writer[]>;

/** A container that is about to start. */
export interface Candidate extends Pick<Writer, "name" | "labels"> {
  /** The result of {@link programsOf}. */
  readonly programs: readonly Program[];
  readonly mounts: readonly Mount[];
  /** Lists the volumes of the engine that will run the container. */
  readonly volumes: () => Promise<readonly KnownVolume[]>;
  /** Whether the managers have approved sharing its storage with a task, given the task's ID. */
  readonly sharesWith?: (task: string) => boolean;
}

type KnownVolume = Pick<Volume, "Name" | "Options" | "Mountpoint">;
/** A mount of any engine, which may have types that weft lacks. */
type AnyMount = Pick<Mount, "Source" | "ReadOnly"> & { readonly Type: string };

/** How long an engine may take to list its containers. */
const engineTimeoutMs = 5000;

/**
 * Returns a key for the storage behind a mount, which is the same under every name and engine. Returns
 * undefined for anything but a named volume or a directory that exists.
 */
export async function locationOf(
  { Type, Source }: Omit<AnyMount, "ReadOnly">,
  volumes: readonly KnownVolume[],
): Promise<string | undefined> {
  if (Type === "bind") return directoryAt(Source);
  const volume = Type === "volume" ? volumes.find(({ Name }) => Name === Source) : undefined;
  if (volume === undefined || volume.Options.type === "tmpfs") return undefined;
  const { device, o = "" } = volume.Options;
  if (device === undefined) return volume.Mountpoint || volume.Name; // a plugin may not report a path
  return /\br?bind\b/.test(o) ? directoryAt(device) : `${/\baddr=([^,]*)/.exec(o)?.[1] ?? ""}${device}`;
}

async function directoryAt(path: string): Promise<string | undefined> {
  try {
    return (await stat(path)).isDirectory() ? await realpath(path) : undefined;
  } catch {
    return undefined; // nothing can be writing to it, and a start that needs the path reports the error
  }
}

/** Whether a location is one of `others`, is inside one, or contains one. */
export function overlapsAny(location: string, others: readonly string[]): boolean {
  const isWithin = (inner: string, outer: string) => `${inner}/`.startsWith(outer.replace(/\/?$/, "/"));
  return others.some((other) => isWithin(location, other) || isWithin(other, location));
}

/** Maps the location of each writable mount to the mount's source. */
export async function writtenBy(
  mounts: readonly AnyMount[],
  volumes: readonly KnownVolume[],
): Promise<ReadonlyMap<string, string>> {
  const written = new Map<string, string>();
  for (const mount of mounts) {
    const location = mount.ReadOnly ? undefined : await locationOf(mount, volumes);
    if (location !== undefined) written.set(location, mount.Source);
  }
  return written;
}

/** Describes a container of the built-in runtime. Returns undefined for a sandbox without a command. */
export function candidateOf(
  { name, config: { Command, Labels } }: ContainerRecord,
  image: ImageCommand | undefined,
  volumes: Candidate["volumes"],
): Candidate | undefined {
  return (
    Command && { name, programs: programsOf(Command, image), labels: Labels, mounts: Command.Mounts, volumes }
  );
}

/** Lists the built-in runtime's writers. A container that is waiting to restart keeps its place. */
export function runtimeWriters(
  records: () => Iterable<ContainerRecord>,
  volumes: Candidate["volumes"],
): WriterSource {
  return async (wanted) => {
    const known = await volumes();
    const writers: Writer[] = [];
    for (const { name, config } of [...records()].filter(
      ({ process, restarting }) => process ?? restarting,
    )) {
      const locations = [...(await writtenBy(config.Command?.Mounts ?? [], known)).keys()];
      if (config.Command && locations.some((one) => overlapsAny(one, wanted)))
        writers.push({ name, program: programOf(config.Command), labels: config.Labels, locations });
    }
    return writers;
  };
}

/** Whether a container was explicitly allowed to write next to any other. */
export function allowsWriters({ labels }: Pick<Writer, "labels">): boolean {
  return labels[multipleWritersLabel] === "true";
}

/** Serializes the starts on a host that could create a second copy, and refuses those that would. */
export class WriterGuard {
  readonly #sources: readonly WriterSource[];
  readonly #clock: Pick<Clock, "sleep">;
  readonly #lock = new KeyedLock();

  constructor(sources: readonly WriterSource[], clock: Pick<Clock, "sleep">) {
    this.#sources = sources;
    this.#clock = clock;
  }

  /** Lists the containers that write to any of `locations`, except those of engines that don't respond. */
  async writersOf(locations: readonly string[]): Promise<readonly Writer[]> {
    if (locations.length === 0) return [];
    // Most hosts lack an engine, and one that hangs must not keep a database from restarting.
    const ask = (source: WriterSource) =>
      within(this.#clock, engineTimeoutMs, source(locations)).catch(() => undefined);
    return (await Promise.all(this.#sources.map(ask))).flatMap((writers) => writers ?? []);
  }

  /**
   * Calls `start` unless the container would be a second copy. Throws VOLUME_IN_USE if it would, with the other
   * container's task ID, if any, in `details.task`.
   */
  start<T>(candidate: Candidate, start: () => Promise<T>): Promise<T> {
    const { name, programs, mounts, sharesWith } = candidate;
    const isWritable = ({ Type, Source, ReadOnly }: Mount) => Type !== "tmpfs" && Source !== "" && !ReadOnly;
    if (allowsWriters(candidate) || !mounts.some(isWritable)) return start();

    return this.#lock.run(programs[0] ?? "", async () => {
      const hasVolumes = mounts.some(({ Type }) => Type === "volume");
      const written = await writtenBy(mounts, hasVolumes ? await candidate.volumes() : []);
      const first = (await this.writersOf([...written.keys()]))
        .filter((other) => other.name !== name && programs.includes(other.program))
        .find((other) => !allowsWriters(other) && !sharesWith?.(other.labels[taskLabel] ?? ""));
      if (first === undefined) return start();
      const source = [...written].find(([location]) => overlapsAny(location, first.locations))?.[1];
      throw new WeftError(
        "VOLUME_IN_USE",
        `container ${first.name} is writing to ${source} with the same command, and a second copy could corrupt the data. Stop that container first, or use --allow-multiple-writers if the application supports it`,
        { details: compact({ task: first.labels[taskLabel] }) },
      );
    });
  }
}
