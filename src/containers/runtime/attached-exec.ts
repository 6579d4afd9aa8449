import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import {
  type AttachedProcess,
  type Clock,
  mergedOutput,
  startFailureIn,
  systemClock,
  type TerminalSize,
  UnnamedFile,
  waitUntil,
} from "../../core/index.ts";
import { closeFd, openPseudoTerminal, setTerminalSize } from "../../linux/kernel/index.ts";
import type { ExecCall } from "./exec-process.ts";
import { childGroups, hangUp, signalGroups } from "./hang-up.ts";
import { PolledFile, writerOf } from "./open-file.ts";

/** An exec process in a local container. */
export interface ExecProcess extends AttachedProcess {
  /** Returns the host PID. Undefined before the process starts, and possibly after it exits. */
  pid(): Promise<number | undefined>;
  /** Releases the daemon's resources for the process and discards unread output. */
  close(): Promise<void>;
}

/** The OCI runtime process and the streams through which it relays the exec process's stdio. */
type Runtime = Pick<AttachedProcess, "input" | "output" | "resize"> & { readonly child: ChildProcess };

/** Maximum bytes per terminal read or write (N_TTY_BUF_SIZE in Linux's drivers/tty/n_tty.c). */
const terminalBytes = 4096;
/**
 * How long to wait for an exec process to start so that it can be stopped. Applies when the client
 * disconnects early.
 */
const startMs = 5000;

/**
 * Starts an exec process for an API client, with a TTY if `terminal` is set. If the process cannot start, the
 * exit code is 125 to 127 and the OCI runtime writes the reason to the output. Throws KernelError.
 */
export function execAttached(
  { program, args, id, process }: ExecCall,
  terminal: TerminalSize | undefined,
  clock: Clock = systemClock,
): ExecProcess {
  // Set the terminal size up front. Otherwise the process could read the size before the runtime has applied
  // it.
  const consoleSize = terminal && { height: terminal.rows, width: terminal.columns };
  const processFile = new UnnamedFile(JSON.stringify({ ...process, consoleSize }));
  const log = new UnnamedFile("");
  const dir = mkdtempSync(join(tmpdir(), "weft-exec-")); // the runtime renames its file into place
  const pidFile = join(dir, "pid");
  const closeFiles = () => {
    rmSync(dir, { recursive: true, force: true });
    processFile.close();
    log.close();
  };
  const logOptions = ["--log", log.path, "--log-format", "json"]; // crun's text format has no log levels
  const argv = [...logOptions, ...args, "--pid-file", pidFile, "--process", processFile.path, id];
  let runtime: Runtime;
  try {
    runtime =
      terminal === undefined ? withPipes(program, argv) : withTerminal(program, argv, terminal, clock);
  } catch (error) {
    closeFiles();
    throw error;
  }
  const { child, ...streams } = runtime;
  const groups = () => groupsOf(child, pidFile);
  const status = exitCodeOf(child)
    .then((number) => startFailureIn(log.text()) ?? number)
    .finally(closeFiles);
  status.catch(() => {}); // a disconnected client never awaits this
  return {
    ...streams,
    exitStatus: () => status,
    kill: (signal) => void (signalGroups(groups(), signal) || child.kill(signal)), // the runtime queues it until startup
    detach: () => stopProcess(child, groups, clock).finally(() => streams.input.destroy()),
    pid: async () => pidIn(pidFile),
    async close() {
      await stopProcess(child, groups, clock);
      for (const pipe of child.stdio) pipe?.destroy();
    },
  };
}

function withPipes(program: string, argv: readonly string[]): Runtime {
  const child = spawn(program, argv, { cwd: "/", detached: true });
  // Start reading immediately, because Node discards unread output when a child exits.
  const output = mergedOutput(child.stdout, child.stderr);
  return { child, input: child.stdin, output: () => output, resize: () => {} };
}

/** The runtime allocates a TTY inside the container and relays between it and the PTY opened here. */
function withTerminal(program: string, argv: readonly string[], size: TerminalSize, clock: Clock): Runtime {
  const { master, slave } = openPseudoTerminal(size);
  const file = new PolledFile(master, clock);
  let child: ChildProcess;
  try {
    child = spawn(program, argv, { cwd: "/", detached: true, stdio: [slave, slave, slave] });
  } catch (error) {
    file.close();
    throw error;
  } finally {
    closeFd(slave);
  }
  return {
    child,
    input: writerOf(file, terminalBytes, () => {}), // terminal input cannot be closed
    async *output() {
      try {
        for (;;) {
          const buffer = Buffer.allocUnsafe(terminalBytes);
          const count = await file.read(buffer).catch(() => 0); // EIO: the runtime has closed the slave
          if (count === 0) return;
          yield { stream: "stdout", text: buffer.subarray(0, count) };
        }
      } finally {
        file.close();
      }
    },
    resize(newSize) {
      if (file.isClosed) return;
      setTerminalSize(master, newSize);
      child.kill("SIGWINCH"); // the kernel sends it only for a controlling terminal
    },
  };
}

async function exitCodeOf(child: ChildProcess): Promise<number> {
  await once(child, "exit");
  return child.exitCode ?? 128 + constants.signals[child.signalCode ?? "SIGKILL"];
}

/**
 * Returns the exec process's process group. The group can outlive its leader, and the runtime waits for every
 * process that holds the output open.
 */
function groupsOf(runtime: ChildProcess, pidFile: string): readonly number[] {
  const led = childGroups(runtime.pid);
  const pid = pidIn(pidFile);
  if (led.length > 0 || pid === undefined) return led;
  return existsSync(`/proc/${pid}`) ? [] : [pid]; // the PID may have been reused
}

function pidIn(file: string): number | undefined {
  return existsSync(file) ? Number(readFileSync(file, "latin1")) : undefined;
}

/** Stops the exec process, then the runtime. Killing only the runtime would leave the process running. */
async function stopProcess(
  runtime: ChildProcess,
  groups: () => readonly number[],
  clock: Clock,
): Promise<void> {
  const hasExited = () =>
    runtime.pid === undefined || runtime.exitCode !== null || runtime.signalCode !== null;
  await waitUntil(clock, { timeoutMs: startMs, intervalMs: 100 }, () => hasExited() || groups().length > 0);
  if (hasExited()) return;
  await hangUp(groups(), clock);
  // Give the runtime time to reap the process, but not indefinitely: it also waits for any other process that
  // holds the output open.
  await waitUntil(clock, { timeoutMs: 1000, intervalMs: 50 }, hasExited);
  runtime.kill("SIGKILL");
}
