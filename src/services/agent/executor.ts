import type { AuthConfig, ExecCreate, HealthCheck, LogPiece, VolumeCreate } from "../../api/index.ts";
import type { NodeRecords } from "../../cluster/index.ts";
import type { ImageArchive, UnusedImage } from "../../containers/images/index.ts";
import type { CheckTarget } from "../../containers/index.ts";
import type { AttachedProcess, TerminalSize } from "../../core/index.ts";
import type { Endpoint } from "../../network/cnm/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { ImageConfig, LogRequest, NodeVolume } from "../model/protocol.ts";
import { localTasks } from "./local-tasks.ts";

/** Runs task containers. Each container is labeled with its task ID, so executors keep no state. */
export interface TaskExecutor {
  /** Returns the IDs of the tasks that have a container. */
  tasks(): Promise<readonly string[]>;
  /** Returns a task's container, whether running or exited. */
  find(task: string): Promise<ExecutorContainer | undefined>;
  /** Pulls an image if it is not already present. A shipped image is loaded from `archive` instead. */
  pull(
    image: string,
    login: AuthConfig | undefined,
    signal: AbortSignal,
    archive?: ImageArchive,
  ): Promise<void>;
  /** Returns an image's defaults, or undefined if the image is not present. */
  imageConfig(image: string): Promise<ImageConfig | undefined>;
  /** Returns the images that {@link pull} added and that no container uses. */
  unusedImages(): Promise<readonly UnusedImage[]>;
  /** Creates and starts a task's container, removing it on failure. Secrets are passed in as mounts. */
  start(task: FilledTask): Promise<void>;
  /** Like {@link start}, but attaches first so that no output is lost. `size` applies if the task has a TTY. */
  startAttached(task: FilledTask, size: TerminalSize): Promise<AttachedProcess>;
  /**
   * Lists the executor's named volumes. Throws if its engine is down, unless the caller needs only `names` and the
   * engine's volume directory has none of them.
   */
  volumes(names?: readonly string[]): Promise<readonly StoredVolume[]>;
  /** Returns the names of the containers that mount a volume. */
  usersOf(volume: string): Promise<readonly string[]>;
  /**
   * Creates a volume if necessary, and checks that it can be mounted. Throws VOLUME_EXISTS and
   * VOLUME_UNAVAILABLE.
   */
  prepareVolume(volume: VolumeCreate): Promise<void>;
}

export interface StoredVolume extends VolumeCreate {
  readonly Engine: NodeVolume["Engine"];
  readonly Driver: string;
  readonly Mountpoint: string;
}

interface MountedVolume {
  /** The normalized path in the container. */
  readonly target: string;
  /** The path on the host. */
  readonly directory: string;
  readonly isAnonymous: boolean;
}

export interface ExecutorContainer extends CheckTarget {
  /** The host PID, or undefined if the container had already exited when it was looked up. */
  readonly pid: number | undefined;
  /** Set if Docker or Podman runs the container. */
  readonly isInEngine?: true;
  /** The service's or the image's stop signal, by name or number. Default: SIGTERM. */
  readonly stopSignal?: string | undefined;
  /** The health check defined by the container's image. */
  readonly health?: HealthCheck | undefined;
  /** The ports that the container's image declares with `EXPOSE`, such as `80/tcp`. */
  readonly imagePorts?: readonly string[] | undefined;
  /** Lists the container's volumes, even if it has exited. */
  volumes(): readonly MountedVolume[];
  /** Returns the container's endpoints on weft's networks. */
  endpoints(): readonly Endpoint[];
  /** Waits for the container to exit. Resolves with its exit code, or null if unknown. */
  wait(signal: AbortSignal): Promise<number | null>;
  /** Whether the OOM killer killed a process in the container. Call this after {@link wait}. */
  wasOomKilled(): Promise<boolean>;
  /** Starts an exec process in the container, with a TTY if `terminal` is set. */
  execAttached(request: ExecCreate, terminal: TerminalSize | undefined): Promise<AttachedProcess>;
  /** Yields the log in batches. It may start earlier than `range` asks for. */
  output(range: LogRange, signal: AbortSignal): AsyncIterable<readonly LogPiece[]>;
  /** Starts the container again after it has exited. Look it up again afterward. */
  start(): Promise<void>;
  /** Sends the stop signal, then SIGKILL after the grace period. Does nothing if already exited. */
  stop(signal: AbortSignal): Promise<void>;
  /** Sends a signal, by name or number. Throws if the container has exited. */
  kill(signal: string): Promise<void>;
  /** Whether the container is small, and keeps its engine's `volume prune` from deleting a named volume. */
  guardsVolumes?(): Promise<boolean>;
  /** Deletes the writable layer and anonymous volumes of a container that will never run again. Its log stays. */
  discardFiles(signal: AbortSignal): Promise<void>;
  remove(): Promise<void>;
}

/** The part of a log to read. An engine may return more, and may count pieces instead of lines for `tail`. */
export type LogRange = Pick<LogRequest, "tail" | "since" | "follow">;

/** A host's executors. `runtime` runs tasks like `weft run`; `engine` delegates to Docker or Podman. */
export interface Executors {
  readonly runtime: TaskExecutor & { has(task: string): boolean };
  readonly engine: TaskExecutor & {
    readonly isAdded: boolean;
    /** Lists the volumes of a Docker Engine that has not been added to weft, even if it is stopped. */
    unaddedVolumes?(): Promise<readonly StoredVolume[]>;
  };
}

/** Picks Docker or Podman for tasks with an image, unless the built-in runtime already runs them. */
export function executorFor(
  { runtime, engine }: Executors,
  { id, container }: Pick<FilledTask, "id" | "container">,
): TaskExecutor {
  return container.Command.Image !== undefined && engine.isAdded && !runtime.has(id) ? engine : runtime;
}

/**
 * Returns the task volumes whose data would be left behind if this node switched executors. Volumes with a
 * `device` option are excluded because their data lives elsewhere.
 */
export function volumesOfTasks(records: NodeRecords): readonly string[] {
  const names = localTasks(records)
    .filter(({ spec }) => spec.desiredState === "running")
    .flatMap(({ container: { Command } }) => (Command.Image === undefined ? [] : Command.Mounts))
    .filter(
      ({ Type, Source, Volume }) =>
        Type === "volume" && Source !== "" && Volume?.Options.device === undefined,
    )
    .map(({ Source }) => Source);
  return [...new Set(names)].sort();
}
