import { spawn } from "node:child_process";
import type { Command } from "commander";
import type { Channel } from "../../api/client/index.ts";
import type { ExecCreateInput } from "../../api/index.ts";
import { isWeftError, startFailureIn, type TerminalSize, UnnamedFile } from "../../core/index.ts";
import type { ExecCall } from "../../runtime/index.ts";
import type { CliContext } from "../context.ts";
import { endOf } from "../daemon-process/spawn-weft.ts";
import { ExitError } from "../failures.ts";
import { requireRoot, requireTerminal, runInForeground } from "../foreground/attach.ts";
import { followProcess } from "../foreground/follow-process.ts";
import { SignalForwarder } from "../foreground/signal-forwarder.ts";
import { processOptions } from "../options/sandbox-options.ts";
import { addFieldOptions, type FieldsOf } from "../weft-command.ts";
import { withSandboxOrAnyTask } from "./own-task.ts";

/** `weft exec`. */
export function execCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", processOptions)
    .usage("[options] SANDBOX COMMAND [ARG…]")
    .argument("<sandbox>", "Name or ID")
    .argument("<command...>", "Program and its arguments")
    .passThroughOptions()
    .addHelpText("after", examples)
    .action(async (name: string, args: readonly string[], options: ProcessValues) => {
      if (!context.isRemote) requireRootToEnter(context);
      const program = await foregroundProgram(context, args, options);
      await withSandboxOrAnyTask(
        context,
        name,
        (sandbox) => execInSandbox(context, sandbox, program),
        async () => execByChannel(context, await context.client.taskChannel(name), program),
      );
    });
}

/** `weft service exec`. */
export function serviceExecCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", processOptions)
    .description("Run a command in a task on any node")
    .usage("[options] SERVICE|TASK COMMAND [ARG…]")
    .argument("<service>", "Name of a service, or name or ID of one task")
    .argument("<command...>", "Program and its arguments")
    .passThroughOptions()
    .addHelpText("after", serviceExamples)
    .action(async (name: string, args: readonly string[], options: ProcessValues) => {
      const program = await foregroundProgram(context, args, options);
      await execByChannel(context, await context.client.taskChannel(name), program);
    });
}

async function execInSandbox(
  context: CliContext,
  sandbox: string,
  program: ForegroundProgram,
): Promise<void> {
  const { client } = context;
  try {
    if (context.isRemote) return await execByChannel(context, await client.sandboxChannel(sandbox), program);
    await execInForeground(program, async (request) => {
      const { Program, Args, Id, Process } = await client.execSandbox(sandbox, request);
      return { program: Program, args: Args, id: Id, process: Process };
    });
  } catch (error) {
    if (!isWeftError(error, "NO_COMMAND")) throw error;
    // The sandbox has no container. The program gets its own, with the sandbox's network.
    const Command = { ...program.request, OpenStdin: program.input };
    await runInForeground(context, { NetworkMode: `container:${sandbox}`, AutoRemove: true, Command });
  }
}

/** Has the daemon at the other end of a channel run a program, and closes the channel. Throws as followProcess() does. */
async function execByChannel(
  context: CliContext,
  channel: Channel,
  { request, input }: ForegroundProgram,
): Promise<void> {
  const signals = new SignalForwarder();
  const start = (Size: TerminalSize) => {
    const process = channel.exec({ Program: request, Size });
    if (!input) process.input.end();
    return process;
  };
  try {
    await followProcess(context, start, signals, {
      input,
      hasTerminal: request.Tty === true,
      isOwn: true,
      endsOnLeave: true,
    });
  } finally {
    signals.close();
    channel.close();
  }
}

const exitStatuses = `The exit status is the program's, or 125 if weft failed, 126 if the program cannot be executed,
127 if it was not found.`;

const examples = `
Examples:
  weft exec web ip address
  weft exec -it -e LANG=C web sh

The program gets the variables, the user and the directory of the sandbox's command, unless
options say otherwise.

${exitStatuses}`;

const serviceExamples = `
Examples:
  weft service exec -it shop_db psql
  weft service exec shop_db pg_dump shop > shop.sql
  weft service exec web.2 cat /etc/hosts

For a service, weft takes the running task with the lowest slot. If the connection breaks, the
program gets SIGHUP, and SIGKILL two seconds later.

${exitStatuses}`;

/** The values of the options in {@link processOptions}. */
export type ProcessValues = FieldsOf<typeof processOptions>;

/** An additional program to run in a container, with the standard streams of this process. */
export interface ForegroundProgram {
  readonly request: ExecCreateInput;
  /** True if the program gets this process's standard input. */
  readonly input: boolean;
}

/** Throws NO_ROOT unless this process can have the OCI runtime enter a container. */
export function requireRootToEnter({ environment }: CliContext): void {
  requireRoot(environment, "weft exec needs root to enter the sandbox: use sudo");
}

/** Returns the program that a command line asks for. Throws ExitError if `-it` has no terminal. */
export async function foregroundProgram(
  context: CliContext,
  args: readonly string[],
  { EnvFile = [], Env = [], OpenStdin = false, Tty: wantsTty = false, ...fields }: ProcessValues,
): Promise<ForegroundProgram> {
  const { environment } = context;
  requireTerminal(environment, OpenStdin && wantsTty);
  const { stdin, stdout } = environment.terminals();
  const Tty = wantsTty && stdin && stdout;
  if (wantsTty && !Tty) await context.printError("warning: --tty has no effect without a terminal");
  return { request: { Args: [...args], Env: [...EnvFile, ...Env], Tty, ...fields }, input: OpenStdin };
}

/**
 * Has the OCI runtime start a program in a container. `ask` returns how. Throws ExitError with the program's exit status
 * unless that is 0.
 */
export async function execInForeground(
  { request, input }: ForegroundProgram,
  ask: (request: ExecCreateInput) => ExecCall | Promise<ExecCall>,
): Promise<void> {
  const signals = new SignalForwarder();
  let status: number;
  try {
    status = await runCall(await ask(request), { input, Tty: request.Tty === true }, signals);
  } finally {
    signals.close();
  }
  if (status !== 0) throw new ExitError(status);
}

/** Returns the program's exit status, or Docker's number for a program that could not be started. */
async function runCall(
  { program, args, process, id }: ExecCall,
  { input, Tty }: { readonly input: boolean; readonly Tty: boolean },
  signals: SignalForwarder,
): Promise<number> {
  const processFile = new UnnamedFile(JSON.stringify(process));
  const log = new UnnamedFile("");
  try {
    const words = ["--log", log.path, ...args, "--process", processFile.path, id];
    signals.forwardTo((signal) => child.kill(signal));
    const child = spawn(program, words, {
      stdio: [input ? "inherit" : "ignore", "inherit", "inherit"],
      // Otherwise Ctrl-C at the terminal would reach the program twice: from the kernel and from this process. With a
      // terminal of its own, the program gets Ctrl-C as a key.
      detached: !Tty,
    });
    const status = await endOf(child);
    return startFailureIn(log.text()) ?? status;
  } finally {
    processFile.close();
    log.close();
  }
}
