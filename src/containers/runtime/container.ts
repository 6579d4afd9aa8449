import { type Clock, type Id, maxTimerMs, systemCodeOf, unlessAborted, within } from "../../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";
import { isFatalSignal, nonFatal } from "./signal-effect.ts";
import { parseSignal } from "./signals.ts";

/** Options for stopping a container. @experimental */
export interface StopOptions {
  /** Grace period between the stop signal and SIGKILL. Pass Infinity to never send SIGKILL. */
  readonly graceMs: number;
  /** The stop signal, by name or number. Default: SIGTERM. */
  readonly signal?: string;
  /** Cancels the wait. The call rejects with the abort reason and sends no more signals. */
  readonly abort?: AbortSignal;
}

/** A handle to a created or running container. @experimental */
export interface Container {
  readonly id: Id;
  /** The container's PID 1. */
  readonly process: ProcessIdentity;
  /**
   * Resolves with the exit code, 128 + n if killed by signal n, or null if unknown. By then, the kernel has
   * killed all other processes in the container.
   */
  readonly exited: Promise<number | null>;
  /** Starts the container. Throws the same errors as `Launcher.create`, leaving no process running. */
  start(): Promise<void>;
  /**
   * Sends a signal, by name or number. Does nothing if the container has exited. Throws INVALID_SIGNAL.
   *
   * The kernel discards signals that PID 1 has no handler for, which is why `sleep` ignores SIGTERM in a
   * container. If the signal would terminate an ordinary process, this method sends SIGKILL instead, but the
   * exit code still reflects the requested signal.
   */
  kill(signal: string): Promise<void>;
  /**
   * Sends `signal`, followed by SIGKILL after `graceMs` if needed. Resolves with the exit code. Doesn't repeat
   * the signal of an earlier call, because many servers treat a second one as "quit now".
   */
  stop(options: StopOptions): Promise<number | null>;
}

interface OciContainerInit {
  readonly id: Id;
  readonly process: ProcessIdentity;
  readonly exited: Promise<number | null>;
  /** Starts the container's process. Undefined if it is already running. */
  readonly start: (() => Promise<void>) | undefined;
  /** Records a stop signal. Returns false if a weft process has already sent it during this run. */
  readonly recordStop: (signal: number) => boolean;
  readonly clock: Pick<Clock, "sleep">;
}

const SIGKILL = parseSignal("KILL");

/** A container managed by the OCI runtime. */
export class OciContainer implements Container {
  readonly id: Id;
  readonly process: ProcessIdentity;
  readonly exited: Promise<number | null>;
  readonly #startCommand: () => Promise<void>;
  /** Settles when the container has started or failed to start. Undefined until start() is called. */
  #started: Promise<void> | undefined;
  readonly #recordStop: OciContainerInit["recordStop"];
  readonly #clock: Pick<Clock, "sleep">;
  /** The requested signal that was replaced by SIGKILL. */
  #requested: number | undefined;

  constructor({ id, process, exited, start, recordStop, clock }: OciContainerInit) {
    this.id = id;
    this.process = process;
    this.#startCommand = start ?? (async () => {});
    if (start === undefined) this.#started = Promise.resolve();
    this.#recordStop = recordStop;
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
    const isFatal = number !== SIGKILL && (await this.#isFatal(number));
    if (processState(this.process).state !== "running") return;
    if (isFatal) this.#requested = number;
    try {
      process.kill(this.process.pid, isFatal ? SIGKILL : number);
    } catch (error) {
      if (systemCodeOf(error) !== "ESRCH") throw error;
    }
  }

  /** Whether `signal` would terminate the container's process if it were not PID 1. */
  async #isFatal(signal: number): Promise<boolean> {
    // Until it is started, the process is still the runtime's init, which catches every signal.
    if (this.#started === undefined) return !nonFatal.has(signal);
    await this.#started.catch(() => {}); // the caller of start() gets the error
    return isFatalSignal(this.process.pid, signal);
  }

  async stop({ graceMs, signal = "SIGTERM", abort }: StopOptions): Promise<number | null> {
    abort?.throwIfAborted();
    if (this.#recordStop(parseSignal(signal))) await this.kill(signal);
    const exited = abort === undefined ? this.exited : unlessAborted(abort, this.exited);
    if (graceMs === Infinity) return exited;
    const code = await within(this.#clock, Math.min(graceMs, maxTimerMs), exited);
    if (code === undefined) await this.kill("SIGKILL");
    return exited;
  }
}
