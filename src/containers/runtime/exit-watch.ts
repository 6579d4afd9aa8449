import { type FSWatcher, watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Clock, readOrEmpty } from "../../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";

/** Minimum polling interval. With many containers, it grows to `checkPerProcessMs` per container. */
const checkIntervalMs = 1000;
const checkPerProcessMs = 2;

interface WatchedContainer {
  readonly process: ProcessIdentity;
  /** Kills the container's conmon. Called if it fails to report the exit. */
  readonly killMonitor: () => void;
  readonly resolve: (status: number | null) => void;
  /** Whether the process had already exited at the previous poll. */
  hadExited: boolean;
}

/**
 * Detects container exits by watching the directory where conmon writes exit codes (128 + n for signal n).
 *
 * conmon writes no file if it was killed or is blocked by a stalled client, so the processes are also polled.
 */
export class ExitWatch {
  readonly #dir: string;
  readonly #clock: Pick<Clock, "sleep">;
  readonly #waiting = new Map<string, WatchedContainer>();
  readonly #closing = new AbortController();
  #watcher: FSWatcher | undefined;

  constructor(dir: string, clock: Pick<Clock, "sleep">) {
    this.#dir = dir;
    this.#clock = clock;
  }

  /** Resolves with a container's exit code, or null if unknown. Never resolves after {@link close}. */
  exited(id: string, process: ProcessIdentity, killMonitor: () => void): Promise<number | null> {
    this.#start();
    return new Promise((resolve) => {
      this.#waiting.set(id, { process, killMonitor, resolve, hadExited: false });
      this.#read(id); // it may have exited already
    });
  }

  /** Reads a container's exit code. Returns undefined if the exit file has not been written. */
  exitCodeOf(id: string): number | undefined {
    const text = readOrEmpty(join(this.#dir, id)); // empty until conmon has written the file
    return text === "" ? undefined : Number(text);
  }

  /** Stops watching. Pending {@link exited} promises never settle. */
  close(): void {
    this.#closing.abort();
    this.#watcher?.close();
    this.#waiting.clear();
  }

  #start(): void {
    if (this.#watcher !== undefined) return;
    this.#watcher = watch(this.#dir, (_event, name) => {
      if (name !== null) this.#read(name);
    });
    void this.#poll();
  }

  #read(id: string): void {
    const status = this.#waiting.has(id) ? this.exitCodeOf(id) : undefined;
    if (status !== undefined) this.#report(id, status);
  }

  #report(id: string, status: number | null): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    waiting?.resolve(status);
  }

  async #poll(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const pause = Math.max(checkIntervalMs, this.#waiting.size * checkPerProcessMs);
      await this.#clock.sleep(pause, signal).catch(() => {}); // aborted by close
      if (!signal.aborted) for (const [id, waiting] of [...this.#waiting]) this.#check(id, waiting);
    }
  }

  #check(id: string, waiting: WatchedContainer): void {
    const found = processState(waiting.process);
    if (found.state === "running") return;
    if (!waiting.hadExited) {
      waiting.hadExited = true; // give conmon until the next poll to write the exit file
      return;
    }
    const status = this.exitCodeOf(id) ?? (found.state === "zombie" ? toExitCode(found.waitStatus) : null);
    waiting.killMonitor();
    // Attached clients wait for this file too.
    if (status !== null) writeFileSync(join(this.#dir, id), String(status), { mode: 0o600 });
    this.#report(id, status);
  }
}

/** Converts a wait(2) status to a shell-style exit code, which is 128 + n for signal n. */
export function toExitCode(waitStatus: number): number {
  const signal = waitStatus & 0x7f;
  return signal === 0 ? (waitStatus >> 8) & 0xff : 128 + signal;
}
