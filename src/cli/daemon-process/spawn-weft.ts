import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { closeSync, writeSync } from "node:fs";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { tryParseJson } from "../../core/index.ts";
import { signalExitCode } from "../messages/failures.ts";

/** Spawns weft in the network namespace at `netns`, if given. Throws KernelError if it is missing. */
export async function spawnWeft(
  args: readonly string[],
  netns: string | undefined,
  options: SpawnOptions,
): Promise<ChildProcess> {
  const [, program = ""] = process.argv;
  const start = () => spawn(process.execPath, ["--", program, ...args], options); // see main.ts
  if (netns === undefined) return start();
  const { inNetnsAt } = await import("../../linux/kernel/index.ts");
  return inNetnsAt(netns, start);
}

/** Waits for a child process and returns its exit code, or 128 + n if killed by signal n. */
export function waitForExit(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) => resolve(code ?? (signal === null ? 1 : signalExitCode(signal))));
  });
}

/** The daemon's startup result, as reported to its parent process. */
export type Readiness =
  { readonly pid: number; readonly warnings: readonly string[] } | { readonly error: string };

/** Environment variable with the fd on which the daemon reports readiness. */
const readyVariable = "WEFT_READY_FD";

export interface SpawnedDaemon {
  readonly child: ChildProcess;
  /** Resolves with the exit code. */
  readonly exited: Promise<number>;
  /** Resolves with undefined if the daemon exits without reporting. */
  readonly readiness: Promise<Readiness | undefined>;
}

/** Starts `weft daemon` in a new session, with stdout and stderr directed to `output`. */
export async function spawnDaemon(
  args: readonly string[],
  netns: string | undefined,
  output: "inherit" | number,
): Promise<SpawnedDaemon> {
  const child = await spawnWeft(["daemon", ...args], netns, {
    detached: true,
    cwd: "/", // avoid keeping the caller's directory busy
    stdio: [output === "inherit" ? "inherit" : "ignore", output, output, "pipe"],
    env: { ...process.env, [readyVariable]: "3" },
  });
  const exited = waitForExit(child);
  exited.catch(() => {}); // the caller may await `readiness` first
  // Safe cast: fd 3 is configured as a pipe above.
  return { child, exited, readiness: text(child.stdio[3] as Readable).then(parseReadiness) };
}

/** Reports the daemon's readiness to the parent that started it with {@link spawnDaemon}. */
export class ReadinessReport {
  #fd: number | undefined;

  constructor(env: Readonly<Record<string, string | undefined>>) {
    const fd = env[readyVariable];
    this.#fd = fd === undefined || !/^\d+$/.test(fd) ? undefined : Number(fd);
  }

  /** Sends the report at most once. Does nothing if no parent is waiting. */
  send(readiness: Readiness): void {
    if (this.#fd === undefined) return;
    try {
      writeSync(this.#fd, JSON.stringify(readiness));
      closeSync(this.#fd);
    } catch {
      // The parent process has exited.
    }
    this.#fd = undefined;
  }
}

/** Returns undefined if the report is missing or truncated. The caller then checks the daemon's log. */
function parseReadiness(report: string): Readiness | undefined {
  return tryParseJson(report) as Readiness | undefined; // written by ReadinessReport in the same executable
}
