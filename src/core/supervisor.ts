import { asWeftError, WeftError } from "./errors.ts";
import { type StartTimer, systemTimer, type Timer } from "./timers.ts";
import type { WorkerApi, WorkerThread } from "./worker-thread.ts";

type Supervised = Pick<WorkerThread<WorkerApi>, "failures" | "hasStarted" | "close">;

/** What failed: a running thread, a start from {@link Supervisor.restartAfter}, or any other start. */
export type ThreadFailure = "crash" | "restart" | "start";

export interface SupervisorInit<Thread> {
  /** The subject of error messages, such as "the resolver". */
  readonly name: string;
  /** Starts a thread and sends it the owner's full state. May throw. */
  readonly start: () => Thread;
  /** Reports a failure. Unless this calls {@link Supervisor.restartAfter}, the next request starts a thread. */
  readonly onFailure: (error: WeftError, failure: ThreadFailure) => void;
  readonly startTimer?: StartTimer | undefined;
}

/** A scheduled restart and the requests that are waiting for it. */
interface Restart<Thread> {
  readonly timer: Timer;
  readonly waiters: { resolve(thread: Thread): void; reject(error: WeftError): void }[];
}

/**
 * Replaces a worker thread that fails. The owner keeps the state that a new thread needs, and decides when to
 * restart.
 *
 * Requests wait for a scheduled restart. A request interrupted by a crash is retried once on the next thread,
 * and fails if that one also crashes or can't start, so callers never wait forever. After {@link close}, they
 * fail with CONTROLLER_CLOSED.
 */
export class Supervisor<Thread extends Supervised> {
  readonly #init: SupervisorInit<Thread>;
  #thread: Thread | undefined;
  #restart: Restart<Thread> | undefined;
  #closedError: WeftError | undefined;

  constructor(init: SupervisorInit<Thread>) {
    this.#init = init;
  }

  /** The thread, if one is running or starting. Throws CONTROLLER_CLOSED. */
  get thread(): Thread | undefined {
    if (this.#closedError !== undefined) throw this.#closedError;
    return this.#thread;
  }

  /** Starts a thread unless there is one, or a restart is scheduled. Throws if it cannot be created. */
  ensureStarted(): void {
    if (this.thread === undefined && this.#restart === undefined) this.#start("start");
  }

  /** Runs `work` on the current thread. If there is none or it crashes midway, uses the next one. */
  async run<T>(work: (thread: Thread) => Promise<T>): Promise<T> {
    this.ensureStarted();
    const { thread } = this;
    try {
      if (thread !== undefined) return await work(thread);
    } catch (error) {
      if (thread === this.#thread) throw error;
    }
    this.ensureStarted();
    return work(this.thread ?? (await this.#restarted()));
  }

  /** Runs `work` to release something in the current thread. Succeeds if the thread is gone or crashes. */
  async release(work: (thread: Thread) => Promise<void>): Promise<void> {
    const { thread } = this;
    try {
      if (thread !== undefined) await work(thread);
    } catch (error) {
      if (thread === this.#thread) throw error;
    }
  }

  /** Schedules the next start. Call this only from `onFailure`. */
  restartAfter(delayMs: number): void {
    const waiters: Restart<Thread>["waiters"] = [];
    const timer = (this.#init.startTimer ?? systemTimer)(delayMs, () => {
      this.#restart = undefined;
      try {
        const thread = this.#start("restart");
        for (const { resolve } of waiters) resolve(thread);
      } catch (cause) {
        const error = asWeftError(cause);
        for (const { reject } of waiters) reject(error);
        this.#init.onFailure(error, "restart");
      }
    });
    this.#restart = { timer, waiters };
  }

  /** Stops the thread after it finishes pending requests, and rejects those waiting for a restart. */
  async close(): Promise<void> {
    this.#closedError ??= new WeftError("CONTROLLER_CLOSED", `${this.#init.name} is closed`);
    this.#restart?.timer.stop();
    for (const { reject } of this.#restart?.waiters ?? []) reject(this.#closedError);
    await this.#thread?.close();
  }

  #start(attempt: "start" | "restart"): Thread {
    const thread = this.#init.start();
    this.#thread = thread;
    thread.failures.subscribe((error) => {
      this.#thread = undefined;
      this.#init.onFailure(error, thread.hasStarted ? "crash" : attempt);
    });
    return thread;
  }

  #restarted(): Promise<Thread> {
    return new Promise((resolve, reject) => this.#restart?.waiters.push({ resolve, reject }));
  }
}
