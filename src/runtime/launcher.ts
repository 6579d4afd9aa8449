import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  type Clock,
  ConcurrencyLimit,
  type Id,
  isId,
  KeyedLock,
  messageOf,
  newId,
  systemClock,
  systemRandom,
  WeftError,
} from "../core/index.ts";
import { CommandStreams } from "./command-streams.ts";
import { type Container, OciContainer } from "./container.ts";
import type { ContainerInit } from "./container-init.ts";
import { createContainer } from "./create-container.ts";
import { type ExecCall, type ExecInit, execProcess } from "./exec-process.ts";
import { ExitWatch } from "./exit-watch.ts";
import { unmountFurtherLayers, unmountRoot } from "./layers.ts";
import { prepareLog, watchLog } from "./log-rotation.ts";
import { createTimeoutMs, endMonitor, hasMonitor } from "./monitor.ts";
import { identityOf, type ProcessIdentity, processState } from "./process-identity.ts";
import { findPrograms, type Programs } from "./programs.ts";
import { removeTree } from "./remove-tree.ts";
import { startCommand } from "./start-command.ts";
import { startError } from "./start-error.ts";

const run = promisify(execFile);

/** Options of {@link Launcher}. */
export interface LauncherOptions {
  /** The root folder of the controller that owns the commands' sandboxes. */
  readonly root: string;
  readonly clock?: Clock;
  /** Called when a log cannot be rotated. The container keeps running. Default: `console.error`. */
  readonly onLogError?: (error: unknown) => void;
}

/** The state of a container that an earlier process of weft created. */
export type FoundContainer =
  | { readonly state: "running"; readonly container: Container }
  /** `status` is null when it is unknown. */
  | { readonly state: "ended"; readonly status: number | null }
  /** weft died before it started the command. Nothing of the container runs. */
  | { readonly state: "never started" };

/** How long a monitor may keep running after its container has ended, in ms. */
const monitorTimeoutMs = 1000;
const checkIntervalMs = 20;
/** The most OCI runtime processes at a time. More would only slow each other down and take memory. */
const maxRuntimeCalls = 2 * availableParallelism();

/**
 * Runs commands in sandboxes. An OCI runtime (runc or crun) starts them, and each has a conmon process as its monitor.
 * Neither depends on this process: commands and their logs continue when it ends, and {@link find} reconnects to them.
 *
 * Folders below the controller's root folder:
 * - `containers/ID`: the container's configuration, its log, and all files that the command has written, also to volumes without a name.
 * - `run/`: exit statuses, the OCI runtime's own state, and a mark for each container that the runtime may know. This
 *   folder is a tmpfs, so a reboot empties it.
 */
export class Launcher {
  readonly #containers: string;
  readonly #run: string;
  readonly #root: string;
  readonly #clock: Clock;
  readonly #exits: ExitWatch;
  /** Running {@link clear} calls. */
  readonly #clearing = new Map<Id, Promise<void>>();
  readonly #runtimeCalls = new ConcurrencyLimit(maxRuntimeCalls);
  /** Held while a volume is filled, by its folder. */
  readonly #volumes = new KeyedLock();
  /** Functions that stop log rotation, by container. */
  readonly #logWatches = new Map<Id, () => void>();
  readonly #onLogError: (error: unknown) => void;
  #programs: Programs | undefined;

  constructor({ root, clock = systemClock, onLogError = console.error }: LauncherOptions) {
    this.#onLogError = onLogError;
    this.#root = root;
    this.#containers = join(root, "containers");
    this.#run = join(root, "run");
    this.#clock = clock;
    this.#exits = new ExitWatch(join(this.#run, "exits"), clock);
  }

  /** Creates a container and starts its command. Throws as {@link create} and {@link Container.start} do. */
  async run(init: ContainerInit): Promise<Container> {
    const container = await this.create(init);
    try {
      await container.start();
      return container;
    } catch (error) {
      if (init.id === undefined) await this.remove(container.id);
      throw error;
    }
  }

  /**
   * Creates a container without starting its command. Files that an earlier container with the same id wrote are kept.
   * After an error, nothing of the container runs.
   *
   * Throws RUNTIME_MISSING, COMMAND_NOT_FOUND, COMMAND_NOT_EXECUTABLE, INVALID_CAPABILITY, INVALID_OPTION,
   * INVALID_COMMAND for other invalid configurations, and LAUNCH when the runtime refuses.
   */
  async create(init: ContainerInit): Promise<Container> {
    const id = init.id ?? newId(systemRandom);
    const programs = this.#findPrograms();
    await this.clear(id);
    try {
      const pid = await this.#runtimeCalls.run(() => this.#createContainer(id, init, programs));
      return this.#follow(id, identityOfCreated(pid), false);
    } catch (error) {
      await (init.id === undefined ? this.remove(id) : this.clear(id));
      throw error;
    }
  }

  /**
   * Reconnects to a container that an earlier process of weft created. `process` is the container's recorded identity.
   * Starts the command if that had not happened yet.
   */
  async find(id: Id, process: ProcessIdentity): Promise<FoundContainer> {
    const hasBegun = this.#hasBegun(id) ?? true;
    // The exit status counts too, because an ended process stays a zombie until its monitor ends.
    if (processState(process).state === "gone" || this.#exits.statusOf(id) !== undefined) {
      await this.clear(id);
      const status = this.#exits.statusOf(id);
      // The process that started the command may have died before it could write the mark.
      return hasBegun || status !== undefined
        ? { state: "ended", status: status ?? null }
        : { state: "never started" };
    }
    if (hasBegun) return { state: "running", container: this.#follow(id, process, true) };
    try {
      // The runtime specification defines this format.
      const { status } = JSON.parse(await this.#call("state", id)) as { readonly status: string };
      const isWaiting = status === "created";
      const container = this.#follow(id, process, !isWaiting);
      if (isWaiting) await container.start();
      else writeFileSync(this.#mark(id), "begun");
      return { state: "running", container };
    } catch {
      // The creation was interrupted. The caller treats the command as never started, and a new start reports its own error.
      await this.clear(id);
      return { state: "never started" };
    }
  }

  /** Removes a container and all files that its command wrote. Kills the command if it still runs. */
  async remove(id: Id): Promise<void> {
    await this.clear(id);
    rmSync(this.exitFile(id), { force: true });
    await removeTree(this.folderOf(id));
  }

  /** Removes the containers that `isKnown` rejects. A crash can leave a container before it is recorded. */
  async removeOthers(isKnown: (id: Id) => boolean): Promise<void> {
    const ids = new Set([...entriesOf(this.#containers), ...entriesOf(join(this.#run, "begun"))]);
    for (const id of ids) if (isId(id) && !isKnown(id)) await this.remove(id);
  }

  /** Connects to the streams of a container's command. To receive all output, connect before the start. */
  attach(id: Id): CommandStreams {
    return new CommandStreams(join(this.folderOf(id), "attach"));
  }

  /**
   * Returns how to start an additional program in a container. Throws INVALID_COMMAND for an unknown user, and if the
   * container's user files cannot be read.
   */
  exec(id: Id, { pid }: ProcessIdentity, init: ExecInit): ExecCall {
    const { runtime } = this.#findPrograms();
    return {
      program: runtime,
      args: [...this.#runtimeOptions(), "exec"],
      id,
      process: execProcess(readFileSync(join(this.folderOf(id), "config.json"), "utf8"), pid, init),
    };
  }

  /** Returns the pids of a container's processes, as the host sees them. */
  async processes(id: Id): Promise<readonly number[]> {
    // runc and crun print the same format.
    return JSON.parse(await this.#call("ps", "--format", "json", id)) as readonly number[];
  }

  /** Returns the path of a container's log, which is in the format of Kubernetes' CRI. */
  logPath(id: Id): string {
    return join(this.folderOf(id), "log");
  }

  /** Returns the folder of one container. Its monitor creates the socket `attach` and the FIFO `ctl` there. */
  folderOf(id: Id): string {
    return join(this.#containers, id);
  }

  /** Returns the path of the file that contains the exit status once the container has ended. */
  exitFile(id: Id): string {
    return join(this.#run, "exits", id);
  }

  /** Whether conmon saw an out-of-memory event in the container's cgroup during its latest run. */
  wasOomKilled(id: Id): boolean {
    return existsSync(join(this.folderOf(id), "oom"));
  }

  /** Stops following the containers. Their commands continue to run. */
  async close(): Promise<void> {
    this.#exits.close();
    for (const id of this.#logWatches.keys()) this.#unwatchLog(id);
    await Promise.all(this.#clearing.values());
  }

  async #createContainer(id: Id, init: ContainerInit, programs: Programs): Promise<number> {
    const folder = this.folderOf(id);
    for (const one of ["exits", "begun"]) mkdirSync(join(this.#run, one), { recursive: true, mode: 0o700 });
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    rmSync(this.exitFile(id), { force: true });
    rmSync(join(folder, "oom"), { force: true });
    rmSync(join(folder, ".pid"), { force: true }); // left by runc if the disk was full; runc would refuse to start
    prepareLog(this.logPath(id), init);
    writeFileSync(this.#mark(id), "");
    return createContainer(
      {
        id,
        init,
        programs,
        folder,
        runtimeOptions: this.#runtimeOptions(),
        exitFolder: join(this.#run, "exits"),
        clock: this.#clock,
      },
      { root: this.#root, volumeLock: this.#volumes },
    );
  }

  #unwatchLog(id: Id): void {
    this.#logWatches.get(id)?.();
    this.#logWatches.delete(id);
  }

  #follow(id: Id, process: ProcessIdentity, hasBegun: boolean): Container {
    if (!this.#logWatches.has(id)) this.#logWatches.set(id, watchLog(this.logPath(id), this.#onLogError));
    const exited = this.#exits.ended(id, process, () => endMonitor(this.folderOf(id)));
    void exited.then(() => this.clear(id)).catch(() => {}); // create and remove try again and report the error
    const begin = async () => {
      const start = async () => {
        await this.#call("start", id);
        writeFileSync(this.#mark(id), "begun");
      };
      try {
        await startCommand(process, start, this.#clock);
      } catch (error) {
        await this.clear(id);
        throw error;
      }
    };
    return new OciContainer({ id, process, exited, begin: hasBegun ? undefined : begin, clock: this.#clock });
  }

  /** Makes the OCI runtime forget a container. Kills the command if it still runs. Keeps the files that it wrote. */
  clear(id: Id): Promise<void> {
    const clearing = this.#clearing.get(id) ?? this.#clearNow(id).finally(() => this.#clearing.delete(id));
    this.#clearing.set(id, clearing);
    return clearing;
  }

  async #clearNow(id: Id): Promise<void> {
    this.#unwatchLog(id);
    const hasBegun = this.#hasBegun(id);
    if (hasBegun === undefined) return;
    const folder = this.folderOf(id);
    // The monitor may outlive the process of weft that started it, and may still be creating the container.
    for (
      let waited = 0;
      !hasBegun && hasMonitor(folder) && !(await this.#isKnown(id));
      waited += checkIntervalMs
    ) {
      if (waited >= createTimeoutMs) endMonitor(folder);
      await this.#clock.sleep(checkIntervalMs);
    }
    await this.#call("delete", "--force", id).catch((error: unknown) => {
      if (!/does not exist/.test(messageOf(error))) throw error;
    });
    for (let waited = 0; hasMonitor(folder); waited += checkIntervalMs) {
      if (waited >= monitorTimeoutMs) endMonitor(folder);
      await this.#clock.sleep(checkIntervalMs);
    }
    unmountRoot(join(folder, "root"));
    unmountFurtherLayers(folder);
    rmSync(this.#mark(id), { force: true });
  }

  async #isKnown(id: Id): Promise<boolean> {
    return this.#call("state", id).then(
      () => true,
      () => false, // the runtime fails for a container that it does not know
    );
  }

  /** Path of a container's mark. It exists while the runtime may know the container, and is empty until the start. */
  #mark(id: Id): string {
    return join(this.#run, "begun", id);
  }

  /** Whether the command has started; undefined when the runtime does not know the container. */
  #hasBegun(id: Id): boolean | undefined {
    return existsSync(this.#mark(id)) ? readFileSync(this.#mark(id), "utf8") !== "" : undefined;
  }

  #findPrograms(): Programs {
    this.#programs ??= findPrograms();
    return this.#programs;
  }

  #runtimeOptions(): readonly string[] {
    return ["--root", join(this.#run, "oci")];
  }

  /** Runs the OCI runtime and returns its output. Throws the runtime's message as {@link startError} converts it. */
  async #call(...args: readonly string[]): Promise<string> {
    const { runtime } = this.#findPrograms();
    try {
      const words = [...this.#runtimeOptions(), ...args];
      return (await this.#runtimeCalls.run(() => run(runtime, words, { cwd: "/" }))).stdout;
    } catch (error) {
      throw startError(error instanceof Error && "stderr" in error ? String(error.stderr) : messageOf(error));
    }
  }
}

function entriesOf(folder: string): readonly string[] {
  return existsSync(folder) ? readdirSync(folder) : [];
}

/** Returns the identity of a container's first process. Throws LAUNCH if it has ended before its command began. */
function identityOfCreated(pid: number): ProcessIdentity {
  try {
    return identityOf(pid);
  } catch (cause) {
    throw new WeftError(
      "LAUNCH",
      "the OCI runtime ended before it began the command: it counts against --pids-limit and --memory, so raise these limits if they are low",
      { cause },
    );
  }
}
