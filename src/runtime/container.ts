import { type Clock, type Id, unlessAborted } from "../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";
import { harmless, wouldEnd } from "./signal-effect.ts";
import { parseSignal } from "./signals.ts";

/** Options of {@link Container.end}. */
export interface EndOptions {
  /** Time between the first signal and SIGKILL in ms. With Infinity, SIGKILL is never sent. */
  readonly graceMs: number;
  /** The first signal, by name or number; SIGTERM when not given. */
  readonly signal?: string;
  /** Stops waiting. The call rejects with this signal's reason, and the command gets no further signal. */
  readonly abort?: AbortSignal;
}

/** A command in a sandbox, running or ready to start, with all processes that it starts. */
export interface Container {
  readonly id: Id;
  /** Process 1 of the container. */
  readonly process: ProcessIdentity;
  /**
   * Resolves when the command has ended: with its exit code, with 128 + n for signal n, or with null when the status is
   * unknown. By then the kernel has ended all other processes of the container.
   */
  readonly exited: Promise<number | null>;
  /** Starts the command. Throws as Launcher.create does; after an error, no process of the container runs. */
  start(): Promise<void>;
  /**
   * Sends the command a signal, by name or number. Does nothing when the command has ended. Throws INVALID_SIGNAL.
   *
   * The kernel discards signals for which process 1 of a PID namespace has no handler: `sleep` in a container ignores
   * SIGTERM. Therefore this method sends SIGKILL instead of a signal that would end an ordinary process. The exit
   * status is still that of the requested signal.
   */
  kill(signal: string): Promise<void>;
  /** Sends `signal`, and SIGKILL when the command still runs after `graceMs`. Resolves with the exit status. */
  end(options: EndOptions): Promise<number | null>;
}

/** The input of {@link OciContainer}; see {@link Container}. */
interface ContainerParts {
  readonly id: Id;
  readonly process: ProcessIdentity;
  readonly exited: Promise<number | null>;
  /** Starts the command; undefined when it has already started. */
  readonly begin: (() => Promise<void>) | undefined;
  readonly clock: Pick<Clock, "sleep">;
}

const SIGKILL = parseSignal("KILL");

/** The longest delay of a Node timer, in ms. A timer with a longer delay would fire at once. */
const longestMs = 2 ** 31 - 1;

/** A container of the OCI runtime. */
export class OciContainer implements Container {
  readonly id: Id;
  readonly process: ProcessIdentity;
  readonly exited: Promise<number | null>;
  readonly #startCommand: () => Promise<void>;
  /** Settles when the command has started or failed to start; undefined before the start. */
  #started: Promise<void> | undefined;
  readonly #clock: Pick<Clock, "sleep">;
  /** The requested signal that was replaced by SIGKILL. */
  #requested: number | undefined;

  constructor({ id, process, exited, begin, clock }: ContainerParts) {
    this.id = id;
    this.process = process;
    this.#startCommand = begin ?? (async () => {});
    if (begin === undefined) this.#started = Promise.resolve();
    this.#clock = clock;
    this.exited = exited.then((status) =>
      status === 128 + SIGKILL && this.#requested !== undefined ? 128 + this.#requested : status,
    );
  }

  start(): Promise<void> {
    this.#started ??= this.#startCommand();
    return this.#started;
  }

  async kill(signal: string): Promise<void> {
    const number = parseSignal(signal);
    const ends = number !== SIGKILL && (await this.#wouldEnd(number));
    if (processState(this.process).state !== "running") return;
    if (ends) this.#requested = number;
    try {
      process.kill(this.process.pid, ends ? SIGKILL : number);
    } catch (error) {
      if (!(error instanceof Error && "code" in error && error.code === "ESRCH")) throw error;
    }
  }

  /** Whether `signal` would end the command if the command were an ordinary process. */
  async #wouldEnd(signal: number): Promise<boolean> {
    // Before the start, the process runs the runtime's own program, which catches every signal.
    if (this.#started === undefined) return !harmless.has(signal);
    await this.#started.catch(() => {}); // the caller of start() gets the error
    return wouldEnd(this.process.pid, signal);
  }

  async end({ graceMs, signal = "SIGTERM", abort }: EndOptions): Promise<number | null> {
    abort?.throwIfAborted();
    await this.kill(signal);
    const ended = new AbortController();
    const grace = graceMs === Infinity ? undefined : this.#killAfter(graceMs, ended.signal);
    try {
      return await (abort === undefined ? this.exited : unlessAborted(abort, this.exited));
    } finally {
      ended.abort();
      await grace;
    }
  }

  async #killAfter(graceMs: number, signal: AbortSignal): Promise<void> {
    const ended = await this.#clock.sleep(Math.min(graceMs, longestMs), signal).then(
      () => false,
      () => true, // the command has ended, or the caller stopped waiting
    );
    if (!ended) await this.kill("SIGKILL");
  }
}
