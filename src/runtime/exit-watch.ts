import { type FSWatcher, readFileSync, watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Clock } from "../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";

/** Interval between two checks of all processes, in ms. It is at least checkPerProcessMs for each process. */
const checkIntervalMs = 1000;
const checkPerProcessMs = 2;

/** A container whose end is awaited. */
interface Waiting {
  readonly process: ProcessIdentity;
  /** Kills the container's monitor if it does not report the end. */
  readonly endMonitor: () => void;
  readonly resolve: (status: number | null) => void;
  /** Whether the process had already ended at the last check. */
  hadEnded: boolean;
}

/**
 * Reports when containers end. When a container ends, its monitor writes the exit status to a file in one folder. The
 * status of a command that signal n ended is 128 + n.
 *
 * A monitor writes no file when it was killed, or when a stopped client blocks it. Therefore the processes are also
 * checked regularly.
 */
export class ExitWatch {
  readonly #folder: string;
  readonly #clock: Pick<Clock, "sleep">;
  readonly #waiting = new Map<string, Waiting>();
  readonly #closing = new AbortController();
  #watcher: FSWatcher | undefined;

  constructor(folder: string, clock: Pick<Clock, "sleep">) {
    this.#folder = folder;
    this.#clock = clock;
  }

  /** Resolves with a container's exit status, or null when it is unknown. Never resolves after {@link close}. */
  ended(id: string, process: ProcessIdentity, endMonitor: () => void): Promise<number | null> {
    this.#begin();
    return new Promise((resolve) => {
      this.#waiting.set(id, { process, endMonitor, resolve, hadEnded: false });
      this.#read(id); // the container may have ended already
    });
  }

  /** Returns the exit status of a container that has ended, or undefined when its file does not exist. */
  statusOf(id: string): number | undefined {
    try {
      const text = readFileSync(join(this.#folder, id), "utf8");
      return text === "" ? undefined : Number(text);
    } catch {
      return undefined; // conmon has not written the file yet
    }
  }

  /** Stops watching. Pending {@link ended} promises never settle. */
  close(): void {
    this.#closing.abort();
    this.#watcher?.close();
    this.#waiting.clear();
  }

  #begin(): void {
    if (this.#watcher !== undefined) return;
    this.#watcher = watch(this.#folder, (_event, name) => {
      if (name !== null) this.#read(name);
    });
    void this.#checkRegularly();
  }

  #read(id: string): void {
    const status = this.#waiting.has(id) ? this.statusOf(id) : undefined;
    if (status !== undefined) this.#report(id, status);
  }

  #report(id: string, status: number | null): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    waiting?.resolve(status);
  }

  async #checkRegularly(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const pause = Math.max(checkIntervalMs, this.#waiting.size * checkPerProcessMs);
      await this.#clock.sleep(pause, signal).catch(() => {}); // aborted by close
      if (!signal.aborted) for (const [id, waiting] of [...this.#waiting]) this.#check(id, waiting);
    }
  }

  #check(id: string, waiting: Waiting): void {
    const found = processState(waiting.process);
    if (found.state === "running") return;
    if (!waiting.hadEnded) {
      waiting.hadEnded = true; // gives the monitor time until the next check to write its file
      return;
    }
    const status = this.statusOf(id) ?? (found.state === "zombie" ? statusOfWait(found.waitStatus) : null);
    waiting.endMonitor();
    // Attached clients wait for this file too.
    if (status !== null) writeFileSync(join(this.#folder, id), String(status), { mode: 0o600 });
    this.#report(id, status);
  }
}

/** Converts a status of wait(2) to the shell's form: the exit code, or 128 plus the signal's number. */
export function statusOfWait(waitStatus: number): number {
  const signal = waitStatus & 0x7f;
  return signal === 0 ? (waitStatus >> 8) & 0xff : 128 + signal;
}
