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
} from "../core/index.ts";
import { closeFd, openPseudoTerminal, setTerminalSize } from "../kernel/index.ts";
import type { ExecCall } from "./exec-process.ts";
import { groupsBelow, hangUp, signalGroups } from "./hang-up.ts";
import { PolledFile, writerOf } from "./open-file.ts";

/** An additional process in a container on this host. */
export interface ExecProcess extends AttachedProcess {
  /** Returns its PID on the host. Undefined before it starts, and possibly once its exit code is available. */
  pid(): Promise<number | undefined>;
  /** Releases the daemon's resources for it and discards unread output. */
  close(): Promise<void>;
}

/** The OCI runtime's process, and the streams by which it passes on those of the program. */
type Runtime = Pick<AttachedProcess, "input" | "output" | "resize"> & { readonly child: ChildProcess };

/** A terminal hands over at most so many bytes at once (N_TTY_BUF_SIZE in Linux's drivers/tty/n_tty.c). */
const terminalBytes = 4096;
/** How long the OCI runtime may take to start a program whose client has gone, in ms. */
const startMs = 5000;

/**
 * Starts a program in a container for a client of the daemon. It gets a terminal if `terminal` is given. The exit status is 125 to
 * 127 if it cannot start, and the OCI runtime has written the reason to the output then. Throws KernelError.
 */
export function execAttached(
  { program, args, id, process }: ExecCall,
  terminal: TerminalSize | undefined,
  clock: Clock = systemClock,
): ExecProcess {
  // Without this, the program could ask for the size before the runtime has copied it.
  const consoleSize = terminal && { height: terminal.rows, width: terminal.columns };
  const processFile = new UnnamedFile(JSON.stringify({ ...process, consoleSize }));
  const log = new UnnamedFile("");
  const folder = mkdtempSync(join(tmpdir(), "weft-exec-")); // the runtime renames its file into place
  const pidFile = join(folder, "pid");
  const closeFiles = () => {
    rmSync(folder, { recursive: true, force: true });
    processFile.close();
    log.close();
  };
  const words = ["--log", log.path, ...args, "--pid-file", pidFile, "--process", processFile.path, id];
  let runtime: Runtime;
  try {
    runtime =
      terminal === undefined ? withPipes(program, words) : withTerminal(program, words, terminal, clock);
  } catch (error) {
    closeFiles();
    throw error;
  }
  const { child, ...streams } = runtime;
  const groups = () => groupsOf(child, pidFile);
  const status = statusOf(child)
    .then((number) => startFailureIn(log.text()) ?? number)
    .finally(closeFiles);
  status.catch(() => {}); // a client that has left does not ask for it
  return {
    ...streams,
    exitStatus: () => status,
    kill: (signal) => void (signalGroups(groups(), signal) || child.kill(signal)), // until the program runs, the runtime keeps it
    leave: () => endProgram(child, groups, clock).finally(() => streams.input.destroy()),
    pid: async () => pidIn(pidFile),
    async close() {
      await endProgram(child, groups, clock);
      for (const pipe of child.stdio) pipe?.destroy();
    },
  };
}

function withPipes(program: string, words: readonly string[]): Runtime {
  const child = spawn(program, words, { cwd: "/", detached: true });
  // At once, because Node drops the output of an ended child that nobody reads.
  const output = mergedOutput(child.stdout, child.stderr);
  return { child, input: child.stdin, output: () => output, resize: () => {} };
}

/** The runtime gives the program a terminal inside the container, and copies between that and its own. */
function withTerminal(program: string, words: readonly string[], size: TerminalSize, clock: Clock): Runtime {
  const { master, slave } = openPseudoTerminal(size);
  const file = new PolledFile(master, clock);
  let child: ChildProcess;
  try {
    child = spawn(program, words, { cwd: "/", detached: true, stdio: [slave, slave, slave] });
  } catch (error) {
    file.close();
    throw error;
  } finally {
    closeFd(slave);
  }
  return {
    child,
    input: writerOf(file, terminalBytes, () => {}), // the input of a terminal has no end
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

async function statusOf(child: ChildProcess): Promise<number> {
  await once(child, "exit");
  return child.exitCode ?? 128 + constants.signals[child.signalCode ?? "SIGKILL"];
}

/** Returns the program's process group. The group can outlive its first process, and the runtime waits for all that hold the output. */
function groupsOf(runtime: ChildProcess, pidFile: string): readonly number[] {
  const led = groupsBelow(runtime.pid);
  const pid = pidIn(pidFile);
  if (led.length > 0 || pid === undefined) return led;
  return existsSync(`/proc/${pid}`) ? [] : [pid]; // another process may have got the number
}

function pidIn(file: string): number | undefined {
  return existsSync(file) ? Number(readFileSync(file, "latin1")) : undefined;
}

/** Ends the program, and then the runtime. SIGKILL for the runtime alone would leave the program in the container. */
async function endProgram(
  runtime: ChildProcess,
  groups: () => readonly number[],
  clock: Clock,
): Promise<void> {
  const hasEnded = () =>
    runtime.pid === undefined || runtime.exitCode !== null || runtime.signalCode !== null;
  await waitUntil(clock, { withinMs: startMs, everyMs: 100 }, () => hasEnded() || groups().length > 0);
  if (hasEnded()) return;
  await hangUp(groups(), clock);
  // The runtime has to reap the program. But it also waits for every other process that holds the program's output.
  await waitUntil(clock, { withinMs: 1000, everyMs: 50 }, hasEnded);
  runtime.kill("SIGKILL");
}
