import { spawn } from "node:child_process";
import { closeSync, constants, existsSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { type Clock, WeftError } from "../core/index.ts";
import { closeFd, isKernelError, lockFile } from "../kernel/index.ts";
import type { ContainerInit } from "./container-init.ts";
import type { Programs } from "./programs.ts";
import { startError } from "./start-error.ts";

/** The input of {@link startMonitor}. */
export interface MonitorInit {
  readonly id: string;
  readonly init: ContainerInit;
  readonly programs: Programs;
  /** Global options for each call of the OCI runtime. */
  readonly runtimeOptions: readonly string[];
  /** The container's own folder, with its config.json. The monitor creates the log and its sockets there. */
  readonly folder: string;
  /** The folder where the monitor writes the exit status. */
  readonly exitFolder: string;
  readonly clock: Pick<Clock, "sleep">;
}

/** Time limit for creating a container, in ms. A malicious root folder could otherwise block it for ever. */
export const createTimeoutMs = 60_000;

/**
 * Starts conmon, which calls the OCI runtime to create a container and stays as its monitor. Resolves with the pid of
 * the process that will execute the command. Throws as Launcher.create does.
 */
export async function startMonitor(monitorInit: MonitorInit): Promise<number> {
  const { init, programs, folder, exitFolder } = monitorInit;
  // The monitor inherits the lock and the sandbox's open files. The lock shows that the monitor runs. While a file is
  // open for writing, the command cannot take a lease on it (F_SETLEASE in fcntl(2)). A lease would delay weft's own
  // access.
  const lock = lockFile(join(folder, "lock"));
  const files: number[] = [];
  const over = new AbortController();
  try {
    for (const { source } of init.sandbox.files)
      files.push(openSync(source, constants.O_WRONLY | constants.O_NONBLOCK));
    const child = spawn(programs.monitor, argumentsOf(monitorInit), {
      cwd: folder, // older versions of conmon create the `oom` marker here, newer ones in the bundle
      stdio: ["ignore", "ignore", "ignore", "pipe", lock, ...files],
      env: { PATH: process.env.PATH, TMPDIR: exitFolder, _OCI_SYNCPIPE: "3" },
    });
    const failed = new Promise<never>((_, reject) => child.once("error", reject));
    const answer = firstLine(child.stdio[3] as Readable); // "pipe" in stdio above
    return pidIn(await Promise.race([answer, failed, timeout(monitorInit, over.signal)]), init.command);
  } finally {
    over.abort();
    for (const fd of files) closeSync(fd);
    closeFd(lock);
  }
}

/** Returns the arguments of conmon(8). */
function argumentsOf({ id, init, programs, runtimeOptions, folder, exitFolder }: MonitorInit): string[] {
  const { terminal = false, input = "none", logBytes } = init;
  const options = {
    "--api-version": "1",
    "--cid": id,
    "--cuuid": id,
    "--name": id,
    "--runtime": programs.runtime,
    "--bundle": folder,
    "--container-pidfile": join(folder, "pid"),
    "--conmon-pidfile": join(folder, "conmon.pid"),
    "--exit-dir": exitFolder,
    "--log-path": `k8s-file:${join(folder, "log")}`,
  };
  return [
    ...Object.entries(options).flat(),
    ...runtimeOptions.flatMap((word) => ["--runtime-arg", word]),
    "--full-attach",
    ...(logBytes === undefined ? [] : ["--log-size-max", String(logBytes)]),
    ...(terminal ? ["--terminal"] : []),
    ...(input === "none" ? [] : ["--stdin"]),
    ...(input === "kept" ? ["--leave-stdin-open"] : []),
  ];
}

async function timeout({ clock, folder }: MonitorInit, signal: AbortSignal): Promise<never> {
  await clock.sleep(createTimeoutMs, signal);
  endMonitor(folder); // also ends the runtime's process
  throw new WeftError("LAUNCH", `the container could not be created within ${createTimeoutMs / 1000} s`);
}

/** Returns the pid from conmon's answer. Throws the reported error when the container was not created. */
function pidIn(line: string, command: readonly string[]): number {
  const answer =
    line === "" ? {} : (JSON.parse(line) as { readonly data?: number; readonly message?: string }); // conmon's format
  if (answer.data !== undefined && answer.data > 0) return answer.data;
  throw startError(answer.message ?? "conmon ended before it created the container", command[0]);
}

/** Returns the first line of a stream, or the whole text when it has no line end. */
async function firstLine(stream: Readable): Promise<string> {
  let text = "";
  for await (const chunk of stream) {
    text += String(chunk);
    const end = text.indexOf("\n");
    if (end >= 0) return text.slice(0, end);
  }
  return text;
}

/** Whether the container in `folder` has a running monitor. */
export function hasMonitor(folder: string): boolean {
  try {
    closeFd(lockFile(join(folder, "lock")));
    return false;
  } catch (error) {
    if (isKernelError(error, "EAGAIN")) return true;
    if (isKernelError(error, "ENOENT")) return false;
    throw error;
  }
}

/** Kills the monitor of a container, if it still runs. */
export function endMonitor(folder: string): void {
  const file = join(folder, "conmon.pid");
  if (!hasMonitor(folder) || !existsSync(file)) return;
  try {
    process.kill(Number(readFileSync(file, "utf8")), "SIGKILL");
  } catch {
    // The monitor has ended in the meantime.
  }
}
