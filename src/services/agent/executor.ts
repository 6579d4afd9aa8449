import type { AuthConfig, ExecCreate, HealthCheck, VolumeCreate } from "../../api/index.ts";
import type { NodeRecords } from "../../cluster/index.ts";
import type { Endpoint } from "../../cnm/index.ts";
import type { Checked } from "../../containers/index.ts";
import type { AttachedProcess, TerminalSize } from "../../core/index.ts";
import type { UnusedImage } from "../../images/index.ts";
import type { FilledTask } from "../placeholders.ts";
import type { LogLine, LogRequest, NodeVolume } from "../protocol.ts";
import { ownTasks } from "./own-tasks.ts";

/** Runs the containers of tasks. Each container has the task's id in a label, so an executor keeps no records of its own. */
export interface Executor {
  /** Returns the ids of the tasks that have a container. */
  tasks(): Promise<readonly string[]>;
  /** Returns a task's container, whether it runs or has ended. */
  find(task: string): Promise<TaskContainer | undefined>;
  /** Gets an image, unless the executor has it. */
  pull(image: string, login: AuthConfig | undefined, signal: AbortSignal): Promise<void>;
  /** Returns the images that {@link pull} added and that no container uses. */
  unusedImages(): Promise<readonly UnusedImage[]>;
  /** Creates a task's container and starts it. The task's secrets are among its mounts. After an error, there is no container. */
  start(task: FilledTask): Promise<void>;
  /** Returns the named volumes that the executor has. */
  volumes(): Promise<readonly StoredVolume[]>;
  /** Returns the names of the containers that mount a volume. */
  usersOf(volume: string): Promise<readonly string[]>;
  /** Creates a volume if necessary, and checks that it can be mounted. Throws VOLUME_EXISTS and VOLUME_UNAVAILABLE. */
  prepareVolume(volume: VolumeCreate): Promise<void>;
}

/** A named volume of an executor. */
export interface StoredVolume extends VolumeCreate {
  readonly Engine: NodeVolume["Engine"];
  readonly Driver: string;
  readonly Mountpoint: string;
}

/** The container of a task. */
export interface TaskContainer extends Checked {
  /** The id of its process on the host. Undefined if the container had ended when it was found. */
  readonly pid: number | undefined;
  /** The health check that the container's image brings. */
  readonly health?: HealthCheck | undefined;
  /** The paths that the container's image declares with `VOLUME`. */
  readonly imageVolumes?: readonly string[] | undefined;
  /** Returns the container's endpoints on weft's networks. */
  endpoints(): readonly Endpoint[];
  /** Resolves with the exit status when the command has ended, or with null if the status is unknown. */
  wait(signal: AbortSignal): Promise<number | null>;
  /** Whether the kernel's out-of-memory killer struck in the container. Call it after {@link wait}. */
  wasOomKilled(): Promise<boolean>;
  /** Starts another program in the container for a client. It has a terminal if `terminal` is given. */
  execAttached(request: ExecCreate, terminal: TerminalSize | undefined): Promise<AttachedProcess>;
  output(request: LogRequest, signal: AbortSignal): AsyncIterable<OutputLine>;
  /** Sends the stop signal, and SIGKILL after the grace period. Does nothing if the command has ended. */
  stop(signal: AbortSignal): Promise<void>;
  remove(): Promise<void>;
}

/** A line of a container's output. */
export type OutputLine = Omit<LogLine, "Task">;

/** A host's executors: `runtime` runs tasks as `weft run` does, and `engine` gives them to Docker or Podman. */
export interface Executors {
  readonly runtime: Executor & { has(task: string): boolean };
  readonly engine: Executor & { readonly isAdded: boolean };
}

/** Returns the executor that runs a task. An engine gets the tasks with images, except those that ran before it was added. */
export function executorFor({ runtime, engine }: Executors, { id, container }: FilledTask): Executor {
  return container.Command.Image !== undefined && engine.isAdded && !runtime.has(id) ? engine : runtime;
}

/** Returns the names of the volumes whose files stay behind if another executor takes this node's tasks. Those with options are mounts. */
export function volumesOfTasks(records: NodeRecords): readonly string[] {
  const names = ownTasks(records)
    .flatMap(({ container: { Command } }) => (Command.Image === undefined ? [] : Command.Mounts))
    .filter(
      ({ Type, Source, Volume }) =>
        Type === "volume" && Source !== "" && Volume?.Options.device === undefined,
    )
    .map(({ Source }) => Source);
  return [...new Set(names)].sort();
}
