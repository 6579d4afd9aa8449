import { writeSync } from "node:fs";
import { Worker } from "node:worker_threads";
import * as sys from "../syscalls.ts";
import { type MonitorCommand, type MonitorReport, stopByte, wakeByte } from "./monitor-protocol.ts";

/** Receives the reports for one socket. */
export type ReportListener = (report: MonitorReport) => void;

const workerFile = new URL("./monitor-worker.ts", import.meta.url);

/**
 * The worker thread that polls all monitored sockets in this process. It starts when the first socket is
 * added and exits when the last is removed. It doesn't keep the process alive unless
 * {@link MonitorThread.hold} is called.
 */
class MonitorThread {
  readonly #worker: Worker;
  readonly #wake = sys.pipe();
  readonly #listeners = new Map<number, ReportListener>();
  #holders = 0;
  readonly #stop = () => this.#signal(stopByte);

  constructor() {
    // The worker must not inherit Node flags such as --input-type.
    this.#worker = new Worker(workerFile, { workerData: { wakeFd: this.#wake.read }, execArgv: [] });
    this.#worker.on("message", (report: MonitorReport) => this.#listeners.get(report.id)?.(report));
    this.#worker.once("exit", () => this.#onExit());
    this.#worker.unref();
    // Stop the worker explicitly, or process.exit() would hang while the worker is blocked in poll(2).
    process.once("exit", this.#stop);
  }

  /** Keeps the process alive until the matching {@link release} call. Reference-counted. */
  hold(): void {
    if (this.#holders++ === 0) this.#worker.ref();
  }

  release(): void {
    if (--this.#holders === 0) this.#worker.unref();
  }

  /** Number of monitored sockets. */
  get size(): number {
    return this.#listeners.size;
  }

  add(id: number, listener: ReportListener): void {
    this.#listeners.set(id, listener);
  }

  remove(id: number): void {
    this.#listeners.delete(id);
  }

  command(command: MonitorCommand): void {
    this.#worker.postMessage(command);
    this.wake();
  }

  /** Wakes the worker so that it processes commands and resumes reading any throttled sockets. */
  wake(): void {
    this.#signal(wakeByte);
  }

  /** Stops the thread. Resolves once it has exited. */
  async stop(): Promise<void> {
    const exited = new Promise<void>((resolve) => this.#worker.once("exit", () => resolve()));
    this.hold();
    this.#stop();
    await exited;
  }

  #signal(byte: number): void {
    writeSync(this.#wake.write, Uint8Array.of(byte));
  }

  #onExit(): void {
    process.removeListener("exit", this.#stop);
    sys.close(this.#wake.read);
    sys.close(this.#wake.write);
    // Fail any callers that are still waiting for a reply.
    for (const [id, listener] of this.#listeners)
      listener({ kind: "failed", id, error: "the monitor thread exited" });
  }
}

let current: MonitorThread | undefined;

/** Returns the process-wide monitor thread, starting it if necessary. */
export function monitorThread(): MonitorThread {
  current ??= new MonitorThread();
  return current;
}

/** Removes a socket from the thread. If it was the last one, stops the thread and waits for it to exit. */
export async function leaveMonitorThread(thread: MonitorThread, id: number): Promise<void> {
  thread.remove(id);
  if (thread.size > 0) return;
  // Monitors opened after this point get a new thread.
  if (current === thread) current = undefined;
  await thread.stop();
}

export type { MonitorThread };
