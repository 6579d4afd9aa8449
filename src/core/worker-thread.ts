import { parentPort, Worker } from "node:worker_threads";
import type { ErrorCode } from "./error-catalog.ts";
import { isWeftError, messageOf, WeftError } from "./errors.ts";
import { Events } from "./events.ts";

/** The object whose methods a worker thread serves. Arguments and results must survive structured cloning. */
export interface WorkerApi {
  /** Releases the thread's resources. Called last. */
  close(): unknown;
}

/** The name and arguments of one of the methods of `Api`. */
export type Invocation<Api> = { [Name in keyof Api]: [name: Name, ...args: Args<Api[Name]>] }[keyof Api];
type Args<Method> = Method extends (...args: infer List) => unknown ? List : never;
type Result<Method> = Method extends (...args: never) => infer Value ? Awaited<Value> : never;

/** A message to a worker. The response echoes the `call` ID, and one-way messages have none. */
export interface WorkerRequest<Api> {
  readonly invocation: readonly [name: keyof Api, ...args: unknown[]];
  readonly call?: number;
}

/** A message from a worker. Errors are sent as code and message, since cloning loses their class. */
type WorkerReply<Event> =
  | { readonly kind: "ready" }
  | { readonly kind: "event"; readonly event: Event }
  | { readonly kind: "done"; readonly call: number; readonly result: unknown }
  | { readonly kind: "failed"; readonly call: number; readonly code: ErrorCode; readonly message: string };

export interface WorkerThreadInit<Event> {
  /** The thread name shown in error messages and debuggers. */
  readonly name: string;
  readonly workerData?: unknown;
  /** Called after posting messages, to wake a thread that blocks outside Node's event loop. */
  readonly wake?: () => void;
  /** Called for each unsolicited message from the thread. */
  readonly onEvent?: (event: Event) => void;
  /** Called when the thread exits for any reason, to release what it leaves behind. */
  readonly onExit?: () => void;
}

interface PendingCall {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: WeftError) => void;
}

/**
 * Runs a script in a worker thread and calls the methods of its `Api`, in order. The script posts "ready" once
 * with {@link postToParent}, and passes each batch of requests to {@link handleRequests}. Earlier requests are
 * queued.
 *
 * The thread keeps the process alive only during startup and while calls are pending. After it exits or
 * {@link close} is called, further calls fail with the reason.
 */
export class WorkerThread<Api extends WorkerApi, Event = never> {
  /** Emits INTERNAL if the thread crashes or cannot start, before pending calls fail with the same error. */
  readonly failures = new Events<WeftError>();
  readonly #worker: Worker;
  readonly #init: WorkerThreadInit<Event>;
  readonly #exited: Promise<void>;
  readonly #calls = new Map<number, PendingCall>();
  #outbox: WorkerRequest<Api>[] = [];
  #lastCall = 0;
  #hasStarted = false;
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
    let cause: unknown;
    this.#worker.on("message", (reply: WorkerReply<Event>) => this.#receive(reply));
    this.#worker.on("error", (error) => {
      cause = error;
    });
    this.#worker.on("exit", (code) => this.#handleExit(code, cause));
  }

  /** Whether the script has finished starting. Stays true after the thread exits. */
  get hasStarted(): boolean {
    return this.#hasStarted;
  }

  /** Whether the thread has exited or {@link close} was called. */
  get isClosed(): boolean {
    return this.#closedError !== undefined;
  }

  /** Calls a method in the thread and returns its result. */
  call<Name extends keyof Api>(name: Name, ...args: Args<Api[Name]>): Promise<Result<Api[Name]>> {
    return this.#call([name, ...args]) as Promise<Result<Api[Name]>>; // the thread serves an Api
  }

  /** Calls a method without waiting for it. If it throws, the thread crashes. Ignored once closed. */
  notify(...invocation: Invocation<Api>): void {
    if (!this.isClosed) this.#send({ invocation });
  }

  /** Calls `close` after all earlier requests, then terminates the thread and waits for it to exit. */
  async close(): Promise<void> {
    if (this.#closedError === undefined) {
      const response = this.#call(["close"]);
      this.#closedError = new WeftError("CONTROLLER_CLOSED", `worker thread ${this.#init.name} was closed`);
      await response.catch(() => {}); // onExit releases the remaining resources
      await this.#worker.terminate();
    }
    await this.#exited;
  }

  #call(invocation: WorkerRequest<Api>["invocation"]): Promise<unknown> {
    if (this.#closedError !== undefined) return Promise.reject(this.#closedError);
    return new Promise((resolve, reject) => {
      const call = ++this.#lastCall;
      this.#calls.set(call, { resolve, reject });
      this.#worker.ref();
      this.#send({ invocation, call });
    });
  }

  /** Batches the messages sent in one tick, since a batch costs little more than a single message. */
  #send(request: WorkerRequest<Api>): void {
    if (this.#outbox.push(request) > 1) return;
    // Flush in a microtask, so that the DNS worker gets record updates before any query for them.
    queueMicrotask(() => {
      this.#worker.postMessage(this.#outbox);
      this.#outbox = [];
      this.#init.wake?.();
    });
  }

  #receive(reply: WorkerReply<Event>): void {
    if (reply.kind === "ready") this.#hasStarted = true;
    else if (reply.kind === "event") this.#init.onEvent?.(reply.event);
    else {
      const pending = this.#calls.get(reply.call);
      this.#calls.delete(reply.call);
      if (reply.kind === "done") pending?.resolve(reply.result);
      else pending?.reject(new WeftError(reply.code, reply.message));
    }
    if (this.#calls.size === 0) this.#worker.unref();
  }

  #handleExit(code: number, cause: unknown): void {
    const why = cause === undefined ? `exit code ${code}` : messageOf(cause);
    const message = `worker thread ${this.#init.name} exited unexpectedly: ${why}`;
    const error = new WeftError("INTERNAL", message, { cause });
    const wasClosed = this.isClosed;
    this.#closedError ??= error;
    this.#init.onExit?.();
    if (!wasClosed) this.failures.emit(error);
    for (const { reject } of this.#calls.values()) reject(error);
    this.#calls.clear();
  }
}

/** Sends a message from a worker's script to its {@link WorkerThread}. */
export function postToParent<Event>(reply: WorkerReply<Event>): void {
  parentPort?.postMessage(reply);
}

/**
 * Calls the requested methods of `api` in order, and posts their results. A synchronous method's result is
 * posted synchronously, so this also works in a thread that never yields to Node's event loop.
 */
export function handleRequests<Api>(api: Api, requests: readonly WorkerRequest<Api>[]): void {
  for (const { invocation, call } of requests) {
    const [name, ...args] = invocation;
    const method = api[name] as (...args: unknown[]) => unknown; // WorkerThread's types check the arguments
    if (call === undefined) method.apply(api, args);
    else respond(call, () => method.apply(api, args));
  }
}

function respond(call: number, work: () => unknown): void {
  const succeed = (result: unknown) => postToParent({ kind: "done", call, result });
  const fail = (error: unknown) => {
    const code = isWeftError(error) ? error.code : "INTERNAL";
    postToParent({ kind: "failed", call, code, message: messageOf(error) });
  };
  try {
    const result = work();
    if (result instanceof Promise) result.then(succeed, fail);
    else succeed(result);
  } catch (error) {
    fail(error);
  }
}
