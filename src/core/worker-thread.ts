import { Worker } from "node:worker_threads";
import type { ErrorCode } from "./error-catalogue.ts";
import { isWeftError, messageOf, WeftError } from "./errors.ts";

/** A request to a worker thread. The answer repeats `call`. */
export type WorkerCall<Request> = Request & { readonly call: number };

/**
 * A message from a worker thread. An error is sent as its code and text, because its class would be lost between
 * threads.
 */
export type WorkerReply<Result, News = never> =
  | { readonly kind: "ready" }
  | { readonly kind: "news"; readonly news: News }
  | { readonly kind: "done"; readonly call: number; readonly result: Result }
  | { readonly kind: "failed"; readonly call: number; readonly code: ErrorCode; readonly message: string };

/** Returns the answer to a call that failed with `error`. */
export function failedCall(call: number, error: unknown): WorkerReply<never> {
  const code = isWeftError(error) ? error.code : "INTERNAL";
  return { kind: "failed", call, code, message: messageOf(error) };
}

/** Options of a {@link WorkerThread}. */
export interface WorkerThreadInit<News> {
  /** Names the thread in error messages and debuggers. */
  readonly name: string;
  readonly workerData?: unknown;
  /** Called after each message to the thread. It wakes a thread that does not wait in Node's event loop. */
  readonly wake?: () => void;
  /** Called for each message that the thread sends unasked. */
  readonly onNews?: (news: News) => void;
  /**
   * Called when the thread has exited. `crash` is the reason, or undefined if the thread was closed or has never been
   * ready.
   */
  readonly onExit: (crash: WeftError | undefined) => void;
}

interface PendingCall<Result> {
  readonly resolve: (result: Result) => void;
  readonly reject: (error: WeftError) => void;
}

/**
 * Runs a program in a worker thread and exchanges messages with it. The program posts {@link WorkerReply} messages:
 * "ready" once, then an answer to each call. It receives arrays that contain {@link WorkerCall} and `Notice` messages
 * in the order in which they were sent.
 *
 * The thread keeps the process alive only while it starts and while calls are pending. After the thread has exited or
 * {@link close} was called, every method fails with the reason.
 */
export class WorkerThread<Request extends object, Result, Notice extends object = never, News = never> {
  /** Resolves when the thread is ready. Rejects with INTERNAL if the thread cannot start. */
  readonly ready: Promise<void>;
  readonly #worker: Worker;
  readonly #init: WorkerThreadInit<News>;
  readonly #exited: Promise<void>;
  readonly #calls = new Map<number, PendingCall<Result>>();
  #outbox: (WorkerCall<Request> | Notice)[] = [];
  #lastCall = 0;
  #isReady = false;
  #over: WeftError | undefined;

  /** Starts the thread. Throws if the system cannot create it. */
  constructor(program: URL, init: WorkerThreadInit<News>) {
    this.#init = init;
    this.#worker = new Worker(program, {
      workerData: init.workerData,
      name: init.name,
      // Do not pass the flags of the process on: with some of them, such as --input-type, the worker cannot start.
      execArgv: [],
      // With tracking, Node warns when a thread closes a descriptor that another thread opened.
      trackUnmanagedFds: false,
    });
    this.#exited = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    this.ready = this.#listen();
    this.ready.catch(() => {}); // callers may ignore `ready`
  }

  /** Whether the thread has exited or {@link close} was called. */
  get isOver(): boolean {
    return this.#over !== undefined;
  }

  /** Sends a request and returns the thread's answer. */
  call(request: Request): Promise<Result> {
    if (this.#over !== undefined) return Promise.reject(this.#over);
    return new Promise((resolve, reject) => {
      const call = ++this.#lastCall;
      this.#calls.set(call, { resolve, reject });
      this.#worker.ref();
      this.#send({ ...request, call });
    });
  }

  /** Sends a message that gets no answer. */
  notify(notice: Notice): void {
    if (this.#over !== undefined) throw this.#over;
    this.#send(notice);
  }

  /** Sends `last`, a request to release all resources. Ends the thread after the answer, and waits until it has exited. */
  async close(last: Request): Promise<void> {
    if (this.#over === undefined) {
      const answered = this.call(last);
      this.#over = new WeftError("CONTROLLER_CLOSED", `the thread ${this.#init.name} was closed`);
      await answered.catch(() => {}); // the caller releases the remaining resources after the exit
      await this.#worker.terminate();
    }
    await this.#exited;
  }

  /** Sends all messages of one turn of the event loop together, which costs hardly more than sending one. */
  #send(message: WorkerCall<Request> | Notice): void {
    if (this.#outbox.push(message) > 1) return;
    // Later than in a microtask, a program could ask for a name before the thread knows that the name has changed.
    queueMicrotask(() => {
      this.#worker.postMessage(this.#outbox);
      this.#outbox = [];
      this.#init.wake?.();
    });
  }

  #listen(): Promise<void> {
    return new Promise((resolve, reject) => {
      let cause: unknown;
      this.#worker.on("message", (reply: WorkerReply<Result, News>) => {
        if (reply.kind === "ready") {
          this.#isReady = true;
          resolve();
        } else if (reply.kind === "news") this.#init.onNews?.(reply.news);
        else this.#settle(reply);
        if (this.#calls.size === 0) this.#worker.unref();
      });
      this.#worker.on("error", (error) => {
        cause = error;
      });
      this.#worker.on("exit", (code) => {
        const why = cause === undefined ? `exit code ${code}` : messageOf(cause);
        const message = `the thread ${this.#init.name} ended unexpectedly: ${why}`;
        const error = new WeftError("INTERNAL", message, { cause });
        reject(error); // no effect if the thread was ready
        this.#end(error);
      });
    });
  }

  #settle(reply: Exclude<WorkerReply<Result>, { readonly kind: "ready" | "news" }>): void {
    const pending = this.#calls.get(reply.call);
    this.#calls.delete(reply.call);
    if (reply.kind === "done") pending?.resolve(reply.result);
    else pending?.reject(new WeftError(reply.code, reply.message));
  }

  #end(error: WeftError): void {
    const crashed = this.#isReady && this.#over === undefined;
    this.#over ??= error;
    this.#init.onExit(crashed ? error : undefined);
    for (const { reject } of this.#calls.values()) reject(error);
    this.#calls.clear();
  }
}
