import { EventEmitter, once, setMaxListeners } from "node:events";
import {
  type Clock,
  type Id,
  type Jobs,
  type KeyedLock,
  messageOf,
  startFailureNumber,
  WeftError,
} from "../core/index.ts";
import type { Images } from "../images/index.ts";
import type { Container, EndOptions, Launcher, ProcessIdentity } from "../runtime/index.ts";
import type { Volumes } from "../volumes/index.ts";
import { type ContainerRecord, type Ending, isOpen, stopSignalOf, volumesOf } from "./container-record.ts";
import type { ContainerRegistry } from "./container-registry.ts";
import { containerInit } from "./container-request.ts";
import { ContainerTimers } from "./container-timers.ts";
import type { OpenSandboxes } from "./open-sandboxes.ts";
import { longerDelay, restartDelay } from "./restart-delay.ts";
import { RetryQueue } from "./retry-queue.ts";

/** The part of {@link Launcher} that creates and finds containers. Plans and tests replace it. */
export type CommandRunner = Pick<Launcher, "create" | "find" | "clear" | "remove" | "removeOthers">;

/** The parts of a daemon that {@link CommandLifecycle} uses. */
export interface CommandLifecycleInit {
  readonly registry: ContainerRegistry;
  readonly openSandboxes: OpenSandboxes;
  readonly runner: CommandRunner;
  readonly images: Pick<Images, "layersOf">;
  readonly volumes: Pick<Volumes, "open" | "release">;
  /** Called for each command that runs, also if an earlier daemon has started it. */
  readonly onRun: (record: ContainerRecord, run: Container) => void;
  readonly clock: Clock;
  readonly jobs: Jobs;
  /** Held for every operation on a container, by the container's id. */
  readonly lock: KeyedLock;
  readonly emit: (action: string, record: ContainerRecord, facts?: Readonly<Record<string, string>>) => void;
  /** Called for errors for which no caller waits. */
  readonly onError: (what: string, error: unknown) => void;
}

/** How long an attached client may take to start the command, in ms. */
const startWithinMs = 60_000;

/**
 * Starts the commands of containers, follows them, stops them and restarts them. Callers that start or stop a command
 * hold the lock of its container.
 *
 * A start is recorded before the command's first instruction, and an end before its sandbox is closed. So the daemon
 * finds every running command after a crash. A start fails if it cannot be written. An end cannot fail: readers see it
 * at once, and it is written as soon as the disk allows.
 */
export class CommandLifecycle {
  readonly #init: CommandLifecycleInit;
  readonly #retries: RetryQueue;
  readonly #runs = new Map<Id, Container>();
  /** Containers that were created for attached clients, which will start them. */
  readonly #ready = new Map<Id, Container>();
  /** Timers of containers that wait for a restart, or for a start by their client. */
  readonly #timers: ContainerTimers;
  /** Emits the record of a container at the end of its command. The event's name is the container's id. */
  readonly #ended = new EventEmitter<Record<Id, [ContainerRecord]>>().setMaxListeners(0);
  /** Containers whose commands are being stopped. */
  readonly #ends = new Set<Id>();
  /** Fires when the daemon stops waiting for the ends of commands. */
  readonly #givenUp = new AbortController();
  #closed = false;

  constructor(init: CommandLifecycleInit) {
    this.#init = init;
    setMaxListeners(0, this.#givenUp.signal); // one listener for each command that is being stopped
    const { clock, jobs, lock, onError } = init;
    this.#timers = new ContainerTimers(clock, (error) => onError("restart a command", error));
    this.#retries = new RetryQueue({ jobs, lock, work: (id) => this.#saveNow(id) });
  }

  /** Returns the running command of a container. */
  run(id: Id): Container | undefined {
    return this.#runs.get(id);
  }

  /** Returns true while a caller of {@link end} stops the command. That caller decides what follows. */
  isEnding(id: Id): boolean {
    return this.#ends.has(id);
  }

  /** Resolves with the container's record at the next end of its command. Rejects with the reason of `signal`. */
  async next(id: Id, signal: AbortSignal): Promise<ContainerRecord> {
    const [record] = await once(this.#ended, id, { signal }).catch(() => {
      throw signal.reason;
    });
    return record;
  }

  /** Prevents further restarts after a user's signal to `run`. The command may have ended in the meantime. */
  async keepStopped(id: Id, run: Container | undefined): Promise<void> {
    const record = this.#init.registry.get(id);
    if (record === undefined) return; // the container was removed
    if (record.restarting === true) await this.end(record, 0);
    else if (record.process !== undefined && this.#runs.get(id) === run)
      await this.#record({ ...record, stopped: true });
  }

  /** Opens the sandbox if necessary and starts the command. If that fails, closes the sandbox and records the error. */
  async start(record: ContainerRecord): Promise<void> {
    this.#timers.cancel(record.id);
    try {
      await this.#launch(record);
    } catch (error) {
      await this.#recordFailedStart(record, error);
      throw error;
    }
  }

  /**
   * Creates the container of a command that was never started, for a client that attaches before the start. Removes it
   * again if the client does not start the command soon.
   */
  async prepare(record: ContainerRecord): Promise<void> {
    const { id } = record;
    if (!this.#ready.has(id)) {
      try {
        this.#ready.set(id, await this.#createContainer(record, { attached: true }));
      } catch (error) {
        await this.save(id);
        throw error;
      }
    }
    this.#timers.set(id, startWithinMs, () => this.#init.lock.run(id, () => this.#removeReady(id)));
  }

  async #removeReady(id: Id): Promise<void> {
    if (!this.#ready.delete(id)) return;
    await this.#init.runner.clear(id);
    await this.save(id);
  }

  async #launch(record: ContainerRecord): Promise<void> {
    const container =
      this.#ready.get(record.id) ?? (await this.#createContainer(record, { attached: false }));
    this.#ready.delete(record.id);
    try {
      await this.#recordStart(record, container.process);
    } catch (error) {
      await this.#init.runner.clear(record.id);
      throw error;
    }
    await container.start();
    this.follow(record, container);
  }

  async #createContainer(
    record: ContainerRecord,
    options: { readonly attached: boolean },
  ): Promise<Container> {
    const { Command } = record.config;
    if (Command === undefined) throw new TypeError("a sandbox without a command cannot be started");
    const { openSandboxes, images, volumes, runner } = this.#init;
    const volumeFolders = new Map<string, string>();
    for (const { Type, Source: Name, Volume = { Labels: {}, Options: {} } } of Command.Mounts)
      if (Type === "volume" && Name !== "") volumeFolders.set(Name, await volumes.open({ Name, ...Volume }));
    const sandbox = await openSandboxes.open(record);
    return await runner.create({
      ...containerInit(record, Command, sandbox, { ...options, volumeFolders }),
      ...(record.image !== undefined && { rootfs: images.layersOf(record.image) }),
      id: record.id,
    });
  }

  /** Records that a command could not start. A container that is just being created has no record yet. */
  async #recordFailedStart(record: ContainerRecord, error: unknown): Promise<void> {
    if (this.#init.registry.get(record.id) === undefined) return;
    const ending = this.#startFailure(error);
    const failed: ContainerRecord = { ...record, process: undefined, restarting: undefined, ending };
    await this.#record(failed);
    this.#ended.emit(failed.id, failed);
  }

  #startFailure(error: unknown): Ending {
    return { code: startFailureNumber(error), at: this.#init.clock.now(), error: messageOf(error) };
  }

  async #recordStart(record: ContainerRecord, identity: ProcessIdentity): Promise<void> {
    const startedAt = this.#init.clock.now();
    const process = { identity, startedAt };
    await this.#init.registry.put({
      ...record,
      process,
      startedAt,
      ending: undefined,
      restarting: undefined,
      stopped: false,
    });
  }

  /** Waits for the end of a running command. */
  follow(record: ContainerRecord, run: Container): void {
    const { id } = record;
    this.#runs.set(id, run);
    this.#init.onRun(record, run);
    run.exited
      .then((code) => this.#onExit(id, run, code))
      .catch((error: unknown) => this.#init.onError("follow a command", error));
  }

  /** Handles the end of a command, unless {@link end} handles it. */
  async #onExit(id: Id, run: Container, code: number | null): Promise<void> {
    await this.#init.lock.run(id, async () => {
      const record = this.#init.registry.get(id);
      if (this.#closed || record?.process === undefined || this.#runs.get(id) !== run) return;
      await this.ended(record, code);
    });
  }

  /** Records the end of a command. Then schedules a restart, or closes the sandbox. */
  async ended(record: ContainerRecord, code: number | null): Promise<void> {
    const at = this.#init.clock.now();
    this.#runs.delete(record.id);
    this.#init.emit("die", record, { exitCode: code === null ? "unknown" : String(code) });
    const delayMs =
      this.#closed || record.stopped
        ? undefined
        : restartDelay(record.config.RestartPolicy, {
            code: code ?? undefined,
            ranMs: at - (record.startedAt ?? at),
            restarts: record.restarts,
            lastDelayMs: record.lastDelayMs ?? 0,
          });
    const ending: Ending = { code, at, error: "" };
    if (delayMs === undefined) return this.#close({ ...record, process: undefined, ending });
    await this.#waitToStart({ ...record, process: undefined, ending }, delayMs);
  }

  async #waitToStart(record: ContainerRecord, delayMs: number): Promise<void> {
    const waiting: ContainerRecord = { ...record, restarting: true, lastDelayMs: delayMs };
    await this.#record(waiting);
    this.#ended.emit(waiting.id, waiting);
    this.restartAfter(record.id, delayMs);
  }

  /**
   * Restarts a container after `delayMs`, unless a user stops or starts it first. Every start failure is retried with
   * backoff: the container has run before, so whatever is missing may just be late, as is common at boot. That includes
   * the executable, which may be on a file system that is not mounted yet.
   */
  restartAfter(id: Id, delayMs: number): void {
    this.#timers.set(id, delayMs, () =>
      this.#init.lock.run(id, async () => {
        const record = this.#init.registry.get(id);
        if (record?.restarting !== true || this.#closed) return;
        const next = { ...record, restarts: record.restarts + 1 };
        try {
          await this.#launch(next);
        } catch (error) {
          if (this.#closed) return; // the next daemon restarts it
          await this.#waitToStart({ ...record, ending: this.#startFailure(error) }, longerDelay(delayMs));
          throw error;
        }
        this.#init.emit("start", record);
      }),
    );
  }

  /** Stops the command of an active container, as a user asked. */
  async end(
    record: ContainerRecord,
    timeout: number | undefined,
    { signal, keepOpen = false }: { readonly signal?: string; readonly keepOpen?: boolean } = {},
  ): Promise<void> {
    const { config, id } = record;
    this.#timers.cancel(id);
    const run = this.#runs.get(id);
    const how = {
      graceMs: (timeout ?? config.StopTimeout) * 1000,
      signal: signal ?? stopSignalOf(record),
      abort: this.#givenUp.signal,
    };
    if (record.process !== undefined) how.abort.throwIfAborted();
    const code = await this.#endRun(id, run, how).catch(async (error: unknown) => {
      if (!keepOpen) await this.#record({ ...record, stopped: true });
      throw error;
    });
    const ending: Ending | undefined =
      code === undefined ? record.ending : { code, at: this.#init.clock.now(), error: "" };
    if (run !== undefined) this.#init.emit("die", record, { exitCode: String(ending?.code ?? "unknown") });
    this.#runs.delete(id);
    const stopped: ContainerRecord = {
      ...record,
      process: undefined,
      restarting: undefined,
      ending,
      stopped: true,
    };
    if (!keepOpen) return this.#close(stopped);
    this.#init.registry.note(stopped);
    await this.#init.registry.write(id).catch(() => {}); // the next start writes it, or fails too
  }

  async #endRun(id: Id, run: Container | undefined, how: EndOptions): Promise<number | null | undefined> {
    this.#ends.add(id);
    try {
      return await run?.end(how);
    } finally {
      this.#ends.delete(id);
    }
  }

  /** Records that a command has ended for good, and closes the sandbox. Removes the container if it has AutoRemove. */
  async #close(record: ContainerRecord): Promise<void> {
    if (record.config.AutoRemove) {
      this.#init.registry.noteGone(record);
      return this.#cleanUp(record);
    }
    const ended: ContainerRecord = {
      ...record,
      process: undefined,
      restarting: undefined,
      lastDelayMs: undefined,
    };
    await this.#record(ended);
    this.#ended.emit(ended.id, ended);
  }

  /** Removes the record of a container whose command is not running, and closes its sandbox. */
  async drop(record: ContainerRecord): Promise<void> {
    await this.#init.registry.delete(record);
    await this.#cleanUp(record);
  }

  /** Cleans up after the record of a container was removed. */
  async #cleanUp(record: ContainerRecord): Promise<void> {
    this.#timers.cancel(record.id);
    this.#ready.delete(record.id);
    await this.#retries.run(record.id);
    await this.removeFiles(record).catch((error: unknown) => {
      this.#init.onError(`remove the files of sandbox ${record.name}`, error);
    });
    this.#ended.emit(record.id, record);
    this.#init.emit("destroy", record);
  }

  /** Removes the files of a container that has no record any more. Its named volumes stay. */
  async removeFiles(record: ContainerRecord): Promise<void> {
    await this.#init.runner.remove(record.id);
    for (const name of volumesOf(record)) await this.#init.volumes.release(name);
  }

  /** Records a change that has already happened. Readers see it at once. It is written now, or as soon as possible. */
  async #record(record: ContainerRecord): Promise<void> {
    this.#init.registry.note(record);
    await this.#retries.run(record.id);
  }

  /**
   * Writes the last change of a container. Closes its sandbox if nothing needs it: no command, and no attached client.
   */
  async #saveNow(id: Id): Promise<void> {
    const { registry, openSandboxes, lock } = this.#init;
    await registry.write(id);
    const record = registry.get(id);
    if ((record !== undefined && isOpen(record)) || this.#timers.has(id)) return;
    const owner = openSandboxes.leave(id);
    if (owner === undefined) return openSandboxes.close(id);
    // The owner of the namespace may have ended before. Nobody waits, because its command may be ending just now.
    void lock.run(owner, () => this.save(owner));
  }

  /** Does the work of #saveNow, and tries again later if it fails. The caller holds the container's lock. */
  save(id: Id): Promise<void> {
    return this.#retries.run(id);
  }

  /**
   * Stops waiting for the ends of commands. Pending calls that stop, remove or restart a container fail with ABORTED.
   * Their commands have already received the signal, and commands that were to be stopped are not restarted.
   */
  giveUp(): void {
    this.#givenUp.abort(new WeftError("ABORTED", "the daemon is shutting down"));
  }

  /** Stops following the commands. They continue to run. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#timers.close();
    const ends = [...this.#ends];
    this.giveUp();
    // Waits until the pending calls have recorded that a user stopped their commands.
    await Promise.all(ends.map((id) => this.#init.lock.run(id, async () => {})));
    this.#timers.cancelAll();
    for (const id of this.#ready.keys()) await this.#init.runner.clear(id);
    await this.#retries.close();
    this.#runs.clear();
  }
}
