import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { closeSync, writeSync } from "node:fs";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { signalStatus } from "../failures.ts";

/**
 * Starts weft as a child process. `netns` is the path of the network namespace to start it in; the default is this
 * process's own. Throws KernelError if the namespace does not exist.
 */
export async function spawnWeft(
  args: readonly string[],
  netns: string | undefined,
  options: SpawnOptions,
): Promise<ChildProcess> {
  const [, program = ""] = process.argv;
  const start = () => spawn(process.execPath, ["--", program, ...args], options); // see main.ts
  if (netns === undefined) return start();
  const { inNetnsAt } = await import("../../kernel/index.ts");
  return inNetnsAt(netns, start);
}

/** Waits for the end of a child process. Returns its exit status as a shell reports it. */
export function endOf(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) => resolve(code ?? (signal === null ? 1 : signalStatus(signal))));
  });
}

/** What a daemon reports to the process that started it: that it is ready, or why it cannot start. */
export type Readiness =
  | { readonly pid: number; readonly warnings: readonly string[] }
  | { readonly error: string };

/** Holds the number of the file descriptor on which a daemon reports its readiness. */
const readyVariable = "WEFT_READY_FD";

export interface SpawnedDaemon {
  readonly child: ChildProcess;
  /** Resolves with the exit status. */
  readonly ended: Promise<number>;
  /** Resolves with undefined if the daemon ended without a report. */
  readonly readiness: Promise<Readiness | undefined>;
}

/** Starts `weft daemon` in a session of its own. `output` is the standard output and error of the daemon. */
export async function spawnDaemon(
  args: readonly string[],
  netns: string | undefined,
  output: "inherit" | number,
): Promise<SpawnedDaemon> {
  const child = await spawnWeft(["daemon", ...args], netns, {
    detached: true,
    cwd: "/", // The daemon must not keep another directory busy.
    stdio: [output === "inherit" ? "inherit" : "ignore", output, output, "pipe"],
    env: { ...process.env, [readyVariable]: "3" },
  });
  const ended = endOf(child);
  ended.catch(() => {}); // The caller may wait for the readiness first.
  // Descriptor 3 is a pipe, as the options say.
  return { child, ended, readiness: text(child.stdio[3] as Readable).then(parseReadiness) };
}

/** Reports the readiness of this daemon to the process that started it with {@link spawnDaemon}. */
export class ReadinessReport {
  #fd: number | undefined;

  constructor(env: Readonly<Record<string, string | undefined>>) {
    const fd = env[readyVariable];
    this.#fd = fd === undefined || !/^\d+$/.test(fd) ? undefined : Number(fd);
  }

  /** Sends the report. Does nothing if there was one before, or if nobody waits for it. */
  send(readiness: Readiness): void {
    if (this.#fd === undefined) return;
    try {
      writeSync(this.#fd, JSON.stringify(readiness));
      closeSync(this.#fd);
    } catch {
      // The process that started this daemon has ended.
    }
    this.#fd = undefined;
  }
}

function parseReadiness(report: string): Readiness | undefined {
  try {
    const readiness: unknown = JSON.parse(report);
    if (typeof readiness !== "object" || readiness === null) return undefined;
    const warnings =
      "warnings" in readiness && Array.isArray(readiness.warnings) ? readiness.warnings.map(String) : [];
    if ("pid" in readiness && typeof readiness.pid === "number") return { pid: readiness.pid, warnings };
    return "error" in readiness && typeof readiness.error === "string"
      ? { error: readiness.error }
      : undefined;
  } catch {
    return undefined; // The daemon ended without a whole report. The caller finds the cause in its log.
  }
}
