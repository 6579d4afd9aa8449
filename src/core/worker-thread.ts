import { Worker } from "node:worker_threads";
import type { ErrorCode } from "./error-catalog.ts";
import { isWeftError, messageOf, WeftError } from "./errors.ts";

/** A request to a worker thread. The response echoes the `call` ID. */
export type WorkerCall<Request> = Request & { readonly call: number };

/** A message from a worker. Errors are sent as code and message, since cloning loses their class. */
export type WorkerReply<Result, Event = never> =
  | { readonly kind: "ready" }
  | { readonly kind: "event"; readonly event: Event }
  | { readonly kind: "done"; readonly call: number; readonly result: Result }
  | { readonly kind: "failed"; readonly call: number; readonly code: ErrorCode; readonly message: string };

export function failedCall(call: number, error: unknown): WorkerReply<never> {
  const code = isWeftError(error) ? error.code : "INTERNAL";
  return { kind: "failed", call, code, message: messageOf(error) };
}

export interface WorkerThreadInit<Event> {
  /** The thread name shown in error messages and debuggers. */
  readonly name: string;
  readonly workerData?: unknown;
  /** Called after posting messages, to wake a thread that blocks outside Node's event loop. */
  readonly wake?: () => void;
  /** Called for each unsolicited message from the thread. */
  readonly onEvent?: (event: Event) => void;
  /** Called when the thread exits. `crash` is undefined if it was closed or never became ready. */
  readonly onExit: (crash: WeftError | undefined) => void;
}

interface PendingCall<Result> {
  readonly resolve: (result: Result) => void;
  readonly reject: (error: WeftError) => void;
}

/**
 * Runs a script in a worker thread and makes RPCs to it. The script posts {@link WorkerReply} messages:
 * "ready" once, then a response to each call. It receives ordered batches of {@link WorkerCall} and `Notice`
 * messages.
 *
 * The thread keeps the process alive only during startup and while calls are pending. After it exits or
 * {@link close} is called, further calls fail with the reason.
 */
export class WorkerThread<Request extends object, Result, Notice extends object = never, Event = never> {
  /** Resolves when the thread is ready. Rejects with INTERNAL if the thread cannot start. */
  readonly ready: Promise<void>;
  readonly #worker: Worker;
  readonly #init: WorkerThreadInit<Event>;
  readonly #exited: Promise<void>;
  readonly #calls = new Map<number, PendingCall<Result>>();
  #outbox: (WorkerCall<Request> | Notice)[] = [];
  #lastCall = 0;
  #isReady = false;
  #closedError: WeftError | undefined;

  /** Starts the thread. Throws if the system cannot create it. */
  constructor(program: URL, init: WorkerThreadInit<Event>) {
    this.#init = init;
    this.#worker = new Worker(program, {
      workerData: init.workerData,
      name: init.name,
      // Don't inherit the process's flags: some, such as --input-type, prevent the worker from starting.
      execArgv: [],
      // With tracking, Node warns when a thread closes a descriptor that another thread opened.
      trackUnmanagedFds: false,
    });
    this.#exited = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    this.ready = this.#listen();
    this.ready.catch(() => {}); // callers may ignore `ready`
  }

  /** Whether the thread has exited or {@link close} was called. */
  get isClosed(): boolean {
    return this.#closedError !== undefined;
  }

  /** Sends a request and returns the thread's response. */
  call(request: Request): Promise<Result> {
    if (this.#closedError !== undefined) return Promise.reject(this.#closedError);
    return new Promise((resolve, reject) => {
      const call = ++this.#lastCall;
      this.#calls.set(call, { resolve, reject });
      this.#worker.ref();
      this.#send({ ...request, call });
    });
  }

  /** Sends a one-way message. */
  notify(notice: Notice): void {
    if (this.#closedError !== undefined) throw this.#closedError;
    this.#send(notice);
  }

  /** Sends `last` as a final cleanup request, then terminates the thread and waits for it to exit. */
  async close(last: Request): Promise<void> {
    if (this.#closedError === undefined) {
      const response = this.call(last);
      this.#closedError = new WeftError("CONTROLLER_CLOSED", `worker thread ${this.#init.name} was closed`);
      await response.catch(() => {}); // the caller releases the remaining resources after the exit
      await this.#worker.terminate();
    }
    await this.#exited;
  }

  /** Batches the messages sent in one tick, since a batch costs little more than a single message. */
  #send(message: WorkerCall<Request> | Notice): void {
    if (this.#outbox.push(message) > 1) return;
    // Flush in a microtask, so that the DNS worker gets record updates before any query for them.
    queueMicrotask(() => {
      this.#worker.postMessage(this.#outbox);
      this.#outbox = [];
      this.#init.wake?.();
    });
  }

  #listen(): Promise<void> {
    return new Promise((resolve, reject) => {
      let cause: unknown;
      this.#worker.on("message", (reply: WorkerReply<Result, Event>) => {
        if (reply.kind === "ready") {
          this.#isReady = true;
          resolve();
        } else if (reply.kind === "event") this.#init.onEvent?.(reply.event);
        else this.#settle(reply);
        if (this.#calls.size === 0) this.#worker.unref();
      });
      this.#worker.on("error", (error) => {
        cause = error;
      });
      this.#worker.on("exit", (code) => {
        const why = cause === undefined ? `exit code ${code}` : messageOf(cause);
        const message = `worker thread ${this.#init.name} exited unexpectedly: ${why}`;
        const error = new WeftError("INTERNAL", message, { cause });
        reject(error); // no effect if the thread was ready
        this.#end(error);
      });
    });
  }

  #settle(reply: Exclude<WorkerReply<Result>, { readonly kind: "ready" | "event" }>): void {
    const pending = this.#calls.get(reply.call);
    this.#calls.delete(reply.call);
    if (reply.kind === "done") pending?.resolve(reply.result);
    else pending?.reject(new WeftError(reply.code, reply.message));
  }

  #end(error: WeftError): void {
    const crashed = this.#isReady && this.#closedError === undefined;
    this.#closedError ??= error;
    this.#init.onExit(crashed ? error : undefined);
    for (const { reject } of this.#calls.values()) reject(error);
    this.#calls.clear();
  }
}
